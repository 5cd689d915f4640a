"""Docker Swarm on Proxmox VE, from the virtual machine to the running stack, in one Pulumi graph.

``components`` and ``providers`` are folders at the top of the repository, and setup.py installs them as subpackages.
The two links in this folder are for mypy, import-linter, editors and editable installations. A wheel does not need them.

A program uses the names in ``__init__.pyi``, as in ``swarm.SwarmCluster`` after ``import proxmox_swarm as swarm``. They
are imported on first use, because the command and the providers import this package too.
"""

import importlib
import sys

__version__ = "0.4.0"

# Here, because the modules that are imported next fail on other systems with a traceback.
if sys.platform not in ("linux", "darwin"):
    sys.exit(
        f"error: proxmox-swarm runs on Linux and macOS, not on {sys.platform}. "
        "On Windows, use WSL 2; elsewhere, a Linux VM or container"
    )

#: The public names of each module of ``components``. The names of ``cluster_args`` are those that end in ``Args``.
_EXPORTS = {
    "login": ("Login",),
    "manager_quorum": ("ManagerQuorum",),
    "node_command": ("NodeCommand", "NodeCommandArgs"),
    "node_ref": ("NodeRef",),
    "service": (
        *("Service", "Bind", "File", "Healthcheck", "Port", "Resources", "RestartPolicy", "Tmpfs", "UpdateConfig"),
        "Volume",
    ),
    "stack": ("Stack", "StackArgs"),
    "stack_config": ("read_settings",),
    "swarm_cluster": ("SwarmCluster",),
    "swarm_ref": ("SwarmRef",),
    "virtual_machine": ("VirtualMachine",),
    "worker_pool": ("WorkerPool",),
}


def __getattr__(name: str) -> object:
    if name == "testing":
        return importlib.import_module(f"{__name__}.testing")
    module = next((module for module, names in _EXPORTS.items() if name in names), "")
    if module := module or ("cluster_args" if name.endswith("Args") else ""):
        # Before the slow imports, during which Ctrl-C is most likely.
        importlib.import_module(f"{__name__}.providers.workarounds.silent_exit").stop_program_on_interrupt()
        if found := getattr(importlib.import_module(f"{__name__}.components.{module}"), name, None):
            return found
    raise AttributeError(f"module {__name__!r} has no attribute {name!r}")


def __dir__() -> list[str]:
    arguments = importlib.import_module(f"{__name__}.components.cluster_args").__all__
    exported = [name for names in _EXPORTS.values() for name in names]
    return sorted({*globals(), *exported, *arguments})
