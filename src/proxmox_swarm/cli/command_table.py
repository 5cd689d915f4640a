"""The module and summary of every command, so that help and completion do not have to import the commands."""

from __future__ import annotations

from typing import NamedTuple


class Entry(NamedTuple):
    """A command's module in ``proxmox_swarm.cli.commands`` and its summary in ``--help``, which is empty if it is hidden."""

    module: str
    summary: str = ""


#: The sections of ``--help``, in order.
GROUPS = {
    "Daily work": {
        "status": Entry("status", "Show the cluster's health and what to do next."),
        "deploy": Entry("deploy", "Build and deploy one Docker stack, and change nothing else."),
        "logs": Entry("services", "Print or follow the logs of a stack or a service."),
        "shell": Entry("services", "Open a shell or run a command in a service."),
        "plan": Entry("plan", "Show what `up` would do to nodes, services and data."),
        "up": Entry("lifecycle", "Create or update the cluster from its settings."),
    },
    "Get started": {
        "new": Entry("new", "Create a project, with a small cluster for the lab."),
        "setup": Entry("setup", "Connect a Pulumi stack to your Proxmox VE."),
        "hosts": Entry("hosts", "Add existing hosts, with or without Proxmox VE."),
        "doctor": Entry("doctor", "Check Proxmox VE and the nodes. Changes nothing."),
        "selftest": Entry("selftest", "Test your Proxmox VE hosts with a temporary cluster."),
        "import": Entry("import_swarm", "Print the settings for an existing swarm."),
        "completion": Entry("completion", "Print the completion script for bash, zsh or fish."),
        "init-ci": Entry("init_ci", "Write a CI workflow that plans each pull request."),
        "docs": Entry("docs", "Show a page of the manual, or list the pages."),
    },
    "Run services": {
        "stacks": Entry("stacks", "List, add, restart, roll back or remove Docker stacks."),
        "secret": Entry("secret", "List the secrets, or store one in the settings."),
        "run": Entry("services", "Run a command in a new container of a service."),
        "volumes": Entry("volumes", "List, back up, restore or move the data of services."),
        "rebalance": Entry("stacks", "Restart tasks to spread them evenly over the nodes."),
    },
    "Maintain the cluster": {
        "drift": Entry("plan", "Report where the cluster differs from its settings."),
        "connect": Entry("nodes", "Log in to a node, or run a command on it."),
        "drain": Entry("nodes", "Move a node's tasks to other nodes, until `undrain`."),
        "undrain": Entry("nodes", "Let a drained node run tasks again."),
        "update": Entry("nodes", "Update the nodes' OS packages, one node at a time."),
        "start": Entry("nodes", "Start the VMs of nodes that are powered off."),
        "known-hosts": Entry("nodes", "Pin the nodes' host keys for ssh and docker."),
        "enroll": Entry("enroll", "Let hosts join from a USB stick or over HTTPS."),
    },
    "Back up and recover": {
        "backup": Entry("recovery", "Save the swarm, state and project, but not the volumes."),
        "backup-timer": Entry("recovery", "Schedule backups on this computer."),
        "restore": Entry("recovery", "Restore lost managers, state or settings from a backup."),
        "recover": Entry("recovery", "Regain a lost quorum from the remaining managers."),
        "unlock": Entry("recovery", "Unlock managers after a restart."),
        "forget-host": Entry("recovery", "Remove a lost Proxmox VE host from the state."),
        "repair": Entry("recovery", "Clean up after a killed run, or repair a restored node."),
    },
    "Delete the cluster": {
        "destroy": Entry("destroy", "Delete the cluster, with its VMs and data disks."),
        "down": Entry("lab", "Destroy the lab's cluster and stop the lab."),
    },
    "Use Pulumi directly": {
        "env": Entry("env", "Print the shell code that makes plain `pulumi` work."),
        "exec": Entry("exec", "Run a local command with Pulumi and the credentials."),
        "preview": Entry("lifecycle", "Show Pulumi's preview. Works without credentials."),
        "refresh": Entry("lifecycle", "Update Pulumi's state from the live cluster."),
        "state": Entry("state", "Move Pulumi's state to another backend."),
    },
}
#: Commands that only the Makefile runs, and old names that still work.
HIDDEN = {
    "prepare": Entry("lab"),
    "converge": Entry("lifecycle"),
    "around": Entry("lifecycle"),
    "adoption": Entry("import_swarm"),
}
COMMANDS = {name: entry for group in (*GROUPS.values(), HIDDEN) for name, entry in group.items()}
