"""Runs the shell steps of a generated workflow as a forge's runner does. The checkout and the cache are not run."""

import os
import re
import subprocess
import sys
from pathlib import Path

import yaml


def file_of(kind, job="plan"):
    if kind == "gitlab":
        return Path(".gitlab/swarm.yaml")
    return Path(f".{kind}/workflows/swarm{'' if job == 'plan' else f'-{job}'}.yaml")


def runner_environment(home):
    """A runner's environment, with this machine's tools and package index settings, and no .venv on its path."""
    home.mkdir(exist_ok=True)
    path = [folder for folder in os.get_exec_path() if Path(folder) != Path(sys.prefix, "bin")]
    shared = re.compile(r"PIP_\w+|\w+_proxy|XDG_CACHE_HOME", re.IGNORECASE)
    return {
        **{name: value for name, value in os.environ.items() if shared.fullmatch(name)},
        "PATH": os.pathsep.join(path),
        "HOME": str(home),
        "CI": "true",
        "PULUMI_DISABLE_AUTOMATIC_PLUGIN_ACQUISITION": "true",  # a missing plugin is a failure, not a download
    }


def run_job(kind, name, workspace, machine, secrets, stack="prod", without=None):
    """The job's last step, or the first that fails. ``machine`` is the runner's environment with the forge's variables.

    ``without`` names a step to leave out. GitLab's jobs have no steps.
    """
    workflow = yaml.safe_load((workspace / file_of(kind, name)).read_text())
    if kind == "gitlab":
        # One shell runs all lines, and every job gets all of the project's variables.
        job = workflow[f"swarm {name}"]
        script = "\n".join(job["before_script"] + job["script"])
        # The job's XDG_CACHE_HOME is left out, so that the tools of this machine stand in for the cache.
        return _shell(["bash", "-eo", "pipefail"], script, workspace, {**machine, "STACK": stack, **secrets})
    machine = dict(machine)
    context = {
        "github.token": machine.pop("GITHUB_TOKEN", ""),  # a step gets it only by asking
        "matrix.stack": stack,
        "github.event.inputs.stack": stack,
    }

    def value(match):
        scope, _, key = match[1].partition(".")
        return secrets.get(key, "") if scope == "secrets" else context[match[1]]

    job = workflow["jobs"][name]
    for step in (step for step in job["steps"] if "run" in step and step["name"] != without):
        step_env = {key: re.sub(r"\$\{\{ (\S+) }}", value, text) for key, text in step.get("env", {}).items()}
        shell = ["sh" if "container" in job else "bash", "-e"]
        done = _shell(shell, step["run"], workspace / step.get("working-directory", ""), machine | step_env)
        if done.returncode != 0:
            break
    return done


def _shell(shell, script, folder, environment):
    return subprocess.run(
        [*shell, "-c", script],
        cwd=folder,
        env=environment,
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        check=False,
        timeout=900,
    )
