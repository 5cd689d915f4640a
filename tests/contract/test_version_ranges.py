"""The package works with the lowest and with the newest version of each requirement that PyPI serves."""

import json
import sys

import pytest

from proxmox_swarm import toolchain
from tests import wheel
from tests.contract.installing import installers, run, shell

__all__ = ["installers"]

pytestmark = pytest.mark.slow

RESOLUTIONS = ("lowest-direct", "highest")
#: The tests that depend most on the SDK, pydantic, Typer, psutil and cryptography.
TESTS = (
    "tests/contract/test_dynamic_process.py",
    "tests/contract/test_pulumi_workarounds.py",
    "tests/unit/components/test_workloads.py",
    "tests/unit/providers/test_private_names.py",
    "tests/unit/settings/test_bad_settings.py",
    "tests/unit/cli/test_command_reference.py",
    "tests/unit/cli/test_completion.py",
    "tests/unit/common/test_processes.py",
    "tests/unit/swarm/recovery/test_locked_key.py",
)
IMPORT_ALL = """
import importlib, importlib.util, pkgutil, proxmox_swarm
assert importlib.util.find_spec("jsonschema") is None
for module in pkgutil.walk_packages(proxmox_swarm.__path__, "proxmox_swarm."):
    if not module.name.endswith("__main__") and ".shipped_" not in module.name:
        importlib.import_module(module.name)
"""
#: A resource with an explicit provider runs in that provider's plugin, so only the provider's version matters.
GRAPH = """
import json
from tests.unit.components.graph import bring_up
print(json.dumps({
    found.urn: [found.inputs, found.request.provider or found.request.version, str(found.request.replacement_trigger)]
    for found in bring_up().resources.values()
}))
"""
FAILING = """
import pulumi
from proxmox_swarm.providers.workarounds.failed_resource import once_finished
from provider import Failing, Working

class Service(pulumi.dynamic.Resource):
    pass

failing = Service(Failing(), "failing", {})
Service(Working(), "working", {})
pulumi.export("name", once_finished(failing, "web"))
"""
PROVIDER = """
from pulumi.dynamic import CreateResult
from proxmox_swarm.providers.base.provider import Provider
from proxmox_swarm.providers.workarounds import init_failed

class Failing(Provider):
    def on_create(self, props):
        init_failed.report("web", {"tasks": 0}, "service web: 0 of 1 running")

class Working(Provider):
    def on_create(self, props):
        return CreateResult("db", {})
"""


@pytest.fixture(scope="module")
def built(tmp_path_factory):
    return wheel.build(tmp_path_factory.mktemp("wheel"))


@pytest.fixture(scope="module")
def uv(installers):
    return lambda *words: run(installers / "bin" / "uv", "--quiet", *words)


@pytest.fixture(scope="module")
def installations(built, uv, tmp_path_factory):
    folders = {resolution: tmp_path_factory.mktemp(resolution) for resolution in RESOLUTIONS}
    for resolution, folder in folders.items():
        uv("venv", "--python", sys.executable, folder)
        requirements = wheel.ROOT / "requirements" / "run.in"
        uv("pip", "install", "--python", folder, "--resolution", resolution, "--requirement", requirements, built)
    return folders


@pytest.fixture(params=RESOLUTIONS)
def python(request, installations):
    """The Python of a plain installation."""
    return installations[request.param] / "bin" / "python"


def test_the_ranges_include_the_newest_sdks(uv, tmp_path):
    (tmp_path / "newest.in").write_text("pulumi\npulumi-proxmoxve\npulumi-command\n")
    uv("pip", "compile", "--no-deps", tmp_path / "newest.in", "--output-file", tmp_path / "newest.txt")
    assert (tmp_path / "newest.txt").read_text().count("==") == 3
    uv("pip", "compile", wheel.ROOT / "requirements" / "run.in", tmp_path / "newest.txt")


def test_every_module_and_both_commands_work_without_the_tools_for_tests(python):
    run(python, "-c", IMPORT_ALL)
    for command in ("proxmox-swarm", "lab"):
        assert "Usage:" in run(python.with_name(command), "--help")


def test_every_resource_has_the_same_inputs_and_plugin_as_with_the_locked_versions(python):
    found, locked = (json.loads(run(program, "-c", GRAPH, cwd=wheel.ROOT)) for program in (python, sys.executable))
    assert any("VmLegacy" in urn for urn in locked)
    assert found == locked


def test_a_failing_service_is_recorded_under_continue_on_error(python, tmp_path):
    (tmp_path / "Pulumi.yaml").write_text("name: failing\nruntime: python\n")
    (tmp_path / "__main__.py").write_text(FAILING)
    (tmp_path / "provider.py").write_text(PROVIDER)
    options = {"cwd": tmp_path, "env": shell(tmp_path, python.parent, toolchain.ensure(print).bin)}
    run("pulumi", "stack", "init", "dev", **options)
    output = run("pulumi", "up", "--yes", "--skip-preview", "--continue-on-error", fails=True, **options)
    assert "service web: 0 of 1 running" in output and "Traceback" not in output
    resources = json.loads(run("pulumi", "stack", "export", **options))["deployment"]["resources"]
    by_id = {resource.get("id"): resource for resource in resources}
    assert by_id["web"]["initErrors"] == ["service web: 0 of 1 running"]
    assert "db" in by_id
    assert by_id[None]["outputs"] == {"name": "web"}


def test_the_tests_pass(python, uv, tmp_path):
    uv("pip", "install", "--python", python, "--target", tmp_path, "pytest", "pytest-timeout", "hypothesis")
    code = f"import sys; sys.path.append({str(tmp_path)!r}); import pytest; sys.exit(pytest.main())"
    run(python, "-c", code, "--fail-on-skip", "-m", "not end_to_end", "-p", "no:cacheprovider", *TESTS, cwd=wheel.ROOT)
