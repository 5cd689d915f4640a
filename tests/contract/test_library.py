"""A program that declares its cluster in Python, previewed by the real Pulumi engine without credentials or network."""

import json
import os
import subprocess
import sys
from pathlib import Path

import pytest

from proxmox_swarm import toolchain
from tests.unit.components.typed import compose

pytestmark = pytest.mark.end_to_end

ROOT = Path(__file__).parents[2]
PROGRAM = """
import pulumi
import proxmox_swarm as swarm
from tests.unit.components.typed import small

def adjust(resource):
    props, opts = dict(resource.props), resource.opts
    if resource.type_.endswith(":VmLegacy"):
        props["bios"], opts.retain_on_delete = "ovmf", True
    if resource.type_.endswith(":Service"):
        props["labels"] = {**props["labels"], "team": "shop"}
    return pulumi.ResourceTransformResult(props, opts)

def program():
    args = small(stacks={"shop": {"file": "compose.yaml"}})
    args["proxmox"]["endpoints"] = ["https://127.0.0.1:1"]
    site = pulumi.ComponentResource("my:own:Site", "site")
    cluster = swarm.SwarmCluster("prod", args, pulumi.ResourceOptions(parent=site, transforms=[adjust]))
    own = swarm.StackArgs(swarm=cluster.ref(), file="compose.yaml", env={"ID": cluster.cluster_id})
    swarm.Stack("own", own, pulumi.ResourceOptions(transforms=[adjust]))
"""
INLINE = """
from pulumi import automation
from proxmox_swarm.components.program import stop_on_interrupt

def inline():
    stop_on_interrupt()
    program()

stack = automation.create_stack("prod", "Inline.App", inline)
for _ in range(2):
    print(stack.preview().change_summary["create"])
"""
INTERRUPTED = """
import os, time
import proxmox_swarm as swarm

swarm.SwarmCluster
os.kill(os.getpid(), 2)
time.sleep(60)
"""


@pytest.fixture
def run(tmp_path):
    """Return a function that runs a command in a project with only a name and a runtime."""
    tools = toolchain.ensure(print)
    tools.link_plugins(tmp_path / "pulumi")
    environment = {
        "HOME": str(tmp_path),
        "XDG_CACHE_HOME": os.environ.get("XDG_CACHE_HOME", str(Path.home() / ".cache")),
        **tools.env(),
        "PYTHONPATH": str(ROOT),
        "PULUMI_HOME": str(tmp_path / "pulumi"),
        "PULUMI_BACKEND_URL": tmp_path.as_uri(),
        "PULUMI_CONFIG_PASSPHRASE": "test",
    }
    environment["PATH"] = f"{sys.prefix}/bin:{environment['PATH']}"
    (tmp_path / "Pulumi.yaml").write_text("name: homelab\nruntime: python\n")
    compose(tmp_path, environment={"ID": "${ID:-}"})

    def run(*words, program="", check=True):
        (tmp_path / "__main__.py").write_text(program)
        done = subprocess.run(words, cwd=tmp_path, env=environment, capture_output=True, text=True, timeout=300)
        assert (done.returncode == 0) == check, done.stdout + done.stderr
        return done.stdout + done.stderr * (not check)

    return run


def test_a_preview_needs_no_credentials_and_transforms_reach_the_vms_and_the_services(run):
    run("pulumi", "stack", "init", "prod")
    shown = json.loads(run("pulumi", "preview", "--json", program=f"{PROGRAM}\nprogram()"))
    planned = {
        (step["newState"]["type"].rpartition(":")[2], step["urn"].rpartition("::")[2]): step["newState"]
        for step in shown["steps"]
    }
    vm = planned["VmLegacy", "app-1"]
    assert vm["inputs"]["bios"] == "ovmf" and vm["retainOnDelete"]
    assert "generation 1 host pve01" in vm["replacementTrigger"]
    assert "replacementTrigger" not in planned["Member", "app-1"]
    assert [planned["Service", name]["inputs"]["labels"]["team"] for name in ("shop_web", "own_web")] == ["shop"] * 2
    assert "PROXMOX_VE_API_TOKEN is not set" in json.dumps(shown["diagnostics"])


@pytest.mark.slow
def test_an_inline_program_of_the_automation_api_runs_repeatedly(run):
    first, second = run(sys.executable, "-c", PROGRAM + INLINE).split()
    assert first == second and int(first) > 25


@pytest.mark.slow
def test_ctrl_c_fails_a_program_that_does_not_call_stop_on_interrupt(run):
    run("pulumi", "stack", "init", "prod")
    assert "KeyboardInterrupt" not in run("pulumi", "preview", program=INTERRUPTED, check=False)


@pytest.mark.slow
def test_mypy_knows_the_arguments(run):
    wrong = {
        "nodez": 'swarm.SwarmCluster("a", swarm.SwarmClusterArgs(nodez={}))',
        "cuont": 'swarm.SwarmClusterArgs(managers={"cuont": 3})',
        "protekt": 'swarm.SwarmCluster("a", swarm.SwarmClusterArgs(), protekt=True)',
        "Output[str]": "swarm.WorkerPoolArgs(count=cluster.docker_host)",
        "adresses": "cluster.quorum.adresses",
    }
    example = (ROOT / "examples/cluster/__main__.py").read_text()
    shown = run("mypy", "--strict", "__main__.py", program=example + "\n".join(wrong.values()), check=False)
    found = {int(line.split(":")[1]) for line in shown.splitlines() if ": error:" in line}
    first = len(example.splitlines()) + 1
    assert found == set(range(first, first + len(wrong))), shown
