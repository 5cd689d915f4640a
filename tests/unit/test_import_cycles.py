"""No module imports itself through other modules, not even inside a function or for type checking."""

from graphlib import CycleError, TopologicalSorter

import grimp
import pytest


def test_modules_have_no_import_cycle():
    graph = grimp.build_graph("proxmox_swarm", cache_dir=None)
    assert {"proxmox_swarm.components.program", "proxmox_swarm.providers.swarm.member"} <= graph.modules
    imports = {module: graph.find_modules_directly_imported_by(module) - {module} for module in graph.modules}
    try:
        TopologicalSorter(imports).prepare()
    except CycleError as error:
        pytest.fail(" imports ".join(reversed(error.args[1])), pytrace=False)
