"""Preflight checks, tested with the state of a release and the lab's Proxmox VE API."""

import asyncio
import copy
import json
import re

import pulumi
import pytest
from proxmoxer.core import ResourceException

from proxmox_swarm.common.run_options import RunOptions
from proxmox_swarm.components.machines.proxmox import host_checks, rebuild, stale_uploads
from proxmox_swarm.components.planning import preflight
from proxmox_swarm.lab.pve.faults import Fault
from proxmox_swarm.lab.pve.hosts.reports import report
from proxmox_swarm.proxmox import endpoint
from proxmox_swarm.proxmox.api import client
from proxmox_swarm.settings import load, read_stack_file
from proxmox_swarm.settings.parse import NO_PROXMOX
from proxmox_swarm.state import Kind, State, protection
from tests.unit.components import graph
from tests.unit.lab.pve.support import Cluster
from tests.upgrade.compare import recorded
from tests.upgrade.engine import plain
from tests.upgrade.released import RECORD

UP = "`proxmox-swarm up --stack lab"
#: On pve01 without a data disk, and on pve02 with one.
WITHOUT_DISK, WITH_DISK = "swarmpit-mgmt", "docker-infra-2"
ON_PVE02 = ("docker-app-2", WITH_DISK)
STATE = {
    r["urn"]: {"type": r["type"], "outputs": plain(r.get("outputs", {}))}
    for r in recorded("state.json.gz")["deployment"]["resources"]
}


def declared(nodes=(), rename=("", ""), protect=True, **more):
    """Return the settings of the recorded state, with nodes changed or (None) removed, and a host renamed."""
    raw = read_stack_file(RECORD / "settings" / "Pulumi.lab.yaml", "swarm")
    raw = {**json.loads(json.dumps(raw).replace(*rename)), "include": ["settings.yaml"], "stacks": {}, **more}
    raw["proxmox"]["protect"] = protect
    for name, change in dict(nodes).items():
        before = raw["nodes"].pop(name, {})
        if change is not None:
            raw["nodes"][name] = {**before, **change}
    return load(raw, project="swarm", stack="lab", base=RECORD / "settings")


def state(rename=("", "")):
    return State.from_invoke({"outputs": json.loads(json.dumps(STATE).replace(*rename))})


class Requests:
    """Forwards the client's proxmoxer requests to the lab's API."""

    def __init__(self, send, path=""):
        self._send, self._path = send, path

    def __getattr__(self, name):
        return Requests(self._send, f"{self._path}/{name}")

    def __call__(self, name):
        return getattr(self, str(name))

    def get(self, **parameters):
        return self._send(self._path[1:], parameters)


class FakeProxmox:
    def __init__(self, folder, monkeypatch):
        self.folder, self.monkeypatch = folder, monkeypatch
        self.vm_hosts = {name: node.host for name, node in declared().nodes.items()}
        self.down, self.missing_privileges, self.warnings = [], [], []
        monkeypatch.setenv("PROXMOX_VE_API_TOKEN", "root@pam!swarm=x")
        monkeypatch.setattr(pulumi.log, "warn", self.warnings.append)
        monkeypatch.setattr(pulumi.runtime, "is_dry_run", lambda: True)

    def check(self, settings, recorded=None, **run):
        """Run the preflight checks and return the lines of the refusal."""

        async def scenario(api):
            loop = asyncio.get_running_loop()
            for name, node in declared().nodes.items():
                status = await api.task("POST", f"nodes/{self.vm_hosts[name]}/qemu", vmid=node.vm_id, name=name)
                assert status == "OK"
            report(api.pve)
            for host in self.down:
                api.pve.faults.add(Fault("api-down", host=host))

            def send(path, parameters):
                response = asyncio.run_coroutine_threadsafe(api.call("GET", path, **parameters), loop).result()
                if response.status != 200:
                    raise ResourceException(response.status, response.reason, "")
                for privilege in self.missing_privileges if path == "access/permissions" else ():
                    response.data.get("/", {}).pop(privilege, None)
                return response.data

            self.monkeypatch.setattr(client, "log_in", lambda *_: Requests(send))
            return await refusal(settings, recorded, **run)

        folder = self.folder / str(len(list(self.folder.iterdir())))
        folder.mkdir()
        return Cluster(folder).run(scenario)


async def refusal(settings, recorded=None, **run):
    try:
        await preflight.check(settings, recorded or state(), RunOptions(**run), settings.proxmox.endpoints[0])
    except pulumi.RunError as error:
        return str(error).splitlines()
    return []


def refusal_without_proxmox(settings, recorded=None, **run):
    """Run the preflight checks without Proxmox VE and return the lines of the refusal."""
    return asyncio.run(refusal(settings, recorded, **run))


def assert_one_line_mentions(lines, *words):
    assert len(lines) == 1 and all(word in lines[0] for word in words), lines


@pytest.fixture(autouse=True)
def no_credentials(monkeypatch):
    for name in ("PROXMOX_VE_API_TOKEN", "PROXMOX_VE_USERNAME"):
        monkeypatch.delenv(name, raising=False)


@pytest.fixture
def pve(tmp_path, monkeypatch):
    return FakeProxmox(tmp_path, monkeypatch)


def test_the_state_of_a_release_passes_without_warnings(pve):
    assert pve.check(declared()) == [] and pve.warnings == []


def test_a_migrated_vm_is_reported_and_kept(pve):
    pve.vm_hosts[WITHOUT_DISK] = "pve03"
    assert pve.check(declared({WITHOUT_DISK: {"labels": {"a": "b"}}})) == []
    assert_one_line_mentions(pve.warnings, WITHOUT_DISK, "pve03", "pve01", "--refresh")


def test_a_migrated_vm_is_not_restarted_where_it_could_not_start(pve):
    pve.vm_hosts[WITHOUT_DISK] = "pve03"
    assert_one_line_mentions(
        pve.check(declared({WITHOUT_DISK: {"memory": 2}})), WITHOUT_DISK, "pve03", "pve01", "local"
    )
    assert pve.check(declared({WITHOUT_DISK: {"memory": 2, "generation": 2}})) == []
    assert pve.check(declared({WITHOUT_DISK: {"memory": 2}}), excluded=(WITHOUT_DISK,)) == []


def test_settings_with_the_old_name_of_a_host_are_refused_with_the_new_one(pve):
    old = ("pve02", "rack-2")
    assert_one_line_mentions(
        pve.check(declared(rename=old), state(old), excluded=ON_PVE02), "rack-2", "pve02", "proxmox.hosts"
    )


@pytest.mark.parametrize("refreshed", [False, True])
def test_a_state_with_the_old_name_of_a_host_requires_proxmox_swarm_up(pve, refreshed):
    before = state(("pve02", "rack-2"))
    for name in ON_PVE02 if refreshed else ():
        before.vms[name].outputs["nodeName"] = "pve02"
    assert_one_line_mentions(pve.check(declared(), before), "rack-2", "pve02", UP)


def test_an_offline_host_is_refused_unless_its_nodes_are_excluded(pve):
    pve.down = ["pve02"]
    assert_one_line_mentions(pve.check(declared()), "pve02", UP)
    new = {"pool": "infra", "host": "pve03", "id": 4205, "ip": 45}
    assert pve.check(declared({"new": new, WITH_DISK: {"generation": 2}}), excluded=ON_PVE02) == []


@pytest.mark.parametrize(
    ("name", "change", "words"),
    [
        (WITH_DISK, None, ["forget-host pve02"]),
        (WITH_DISK, {"host": "pve03"}, ["pve03", "forget-host pve02"]),
        (WITHOUT_DISK, {"host": "pve02"}, ["pve02"]),
        ("new", {"pool": "infra", "host": "pve02", "id": 4205, "ip": 45}, ["pve02"]),
    ],
)
def test_nodes_cannot_be_added_to_or_removed_from_an_offline_host(pve, name, change, words):
    pve.down = ["pve02"]
    assert_one_line_mentions(pve.check(declared({name: change}), excluded=ON_PVE02, prepared=True), name, *words)


def test_a_start_order_needs_the_sys_modify_privilege(pve):
    ordered = declared({WITHOUT_DISK: {"startup": {"order": 1}}})
    assert pve.check(ordered) == []
    pve.missing_privileges = ["Sys.Modify"]
    assert pve.check(declared()) == []
    assert_one_line_mentions(pve.check(ordered), "Sys.Modify", "--roles SwarmStartup --propagate 0")


def test_ha_needs_shared_storage(pve):
    assert_one_line_mentions(pve.check(declared({WITHOUT_DISK: {"ha": {}}})), WITHOUT_DISK, "first-boot file")


@pytest.mark.parametrize("token", [None, endpoint.PLACEHOLDER_TOKEN])
def test_without_credentials_proxmox_is_not_contacted(monkeypatch, token):
    if token:
        monkeypatch.setenv("PROXMOX_VE_API_TOKEN", token)
    monkeypatch.setattr(host_checks, "Client", lambda *_, **__: pytest.fail("asked"))
    assert refusal_without_proxmox(declared({WITHOUT_DISK: {"ha": {}}})) == []


@pytest.mark.parametrize(("host", "preview", "refused"), [("pve01", False, 0), ("pve03", True, 0), ("pve03", False, 1)])
def test_an_api_timeout_blocks_only_moving_a_vm_to_another_host(pve, monkeypatch, host, preview, refused):
    def time_out(*_, **__):
        raise client.ProxmoxError("timeout")

    monkeypatch.setattr(host_checks, "Client", time_out)
    monkeypatch.setattr(pulumi.runtime, "is_dry_run", lambda: preview)
    lines = refusal_without_proxmox(declared({WITHOUT_DISK: {"host": host}}))
    assert len(lines) == refused
    assert_one_line_mentions(lines + pve.warnings, "timeout")


@pytest.mark.parametrize(("change", "name"), [(None, WITH_DISK), ({"data": 0}, f"{WITH_DISK}-data")])
def test_deleting_a_protected_node_or_disk_requires_the_remove_option(change, name):
    assert_one_line_mentions(refusal_without_proxmox(declared({WITH_DISK: change})), f"{UP} --remove {name}`")
    assert refusal_without_proxmox(declared({WITH_DISK: change}), prepared=True) == []
    unprotected = state()
    for component in unprotected.named(Kind.VIRTUAL_MACHINE).values():
        component.record["outputs"][protection.OUTPUT] = False
    assert refusal_without_proxmox(declared({WITH_DISK: change}, protect=False), unprotected) == []


@pytest.mark.parametrize("change", [{"host": "pve03"}, {"dataId": 4790}])
def test_moving_a_data_disk_is_refused(change):
    assert_one_line_mentions(
        refusal_without_proxmox(declared({WITH_DISK: change}), prepared=True), WITH_DISK, "pve02", "4701"
    )


def test_replacing_three_managers_with_one_needs_the_guard():
    guards = {"fewerManagers": True}
    demoted = {f"docker-app-{number}": {"role": "worker"} for number in (1, 2, 3)}
    new = {"new": {"pool": "app", "host": "pve03", "id": 4109, "ip": 39}}
    assert_one_line_mentions(refusal_without_proxmox(declared({**demoted, **new})), "fewerManagers", "docker-app-1")
    assert refusal_without_proxmox(declared({**demoted, **new}, guards=guards)) == []
    assert refusal_without_proxmox(declared({**demoted, WITHOUT_DISK: {"role": "manager"}}, guards=guards)) == []


def test_a_failed_rebuild_may_be_finished_but_not_undone():
    failed = state()
    failed.first_boots[WITHOUT_DISK].outputs.update(generation=2, digest="0" * 12)
    failed.snippets[WITHOUT_DISK].outputs["id"] = re.sub(
        "[0-9a-f]{12}", "0" * 12, failed.snippets[WITHOUT_DISK].outputs["id"]
    )
    assert refusal_without_proxmox(declared({WITHOUT_DISK: {"generation": 2}}), failed) == []
    assert_one_line_mentions(refusal_without_proxmox(declared(), failed), WITHOUT_DISK, UP)
    assert refusal_without_proxmox(declared(), failed, prepared=True) == []
    assert refusal_without_proxmox(declared({WITHOUT_DISK: {"generation": 2}})) == []


def test_a_first_boot_file_has_another_name_after_each_move():
    home, relocated = (declared({WITHOUT_DISK: {"host": host}}).nodes[WITHOUT_DISK] for host in ("pve01", "pve03"))
    before, moved = state(), state()
    ending = rebuild.file_ending(relocated, before)
    assert rebuild.file_ending(home, before) == ".yaml" != ending
    snippet = moved.snippets[WITHOUT_DISK].outputs
    snippet.update(nodeName="pve03", id=snippet["id"].replace(".yaml", ending))
    assert (rebuild.file_ending(relocated, moved), rebuild.file_ending(home, moved)) == (ending, ".yaml")
    assert rebuild.digest_in(snippet["id"]) == before.first_boots[WITHOUT_DISK].outputs["digest"]


def test_an_earlier_generation_does_not_get_its_old_file_name_back():
    rebuilt = state()
    rebuilt.first_boots[WITHOUT_DISK].outputs["generation"] = 2
    nodes = [declared({WITHOUT_DISK: {"generation": number}}).nodes[WITHOUT_DISK] for number in (1, 2, 3)]
    assert [rebuild.file_ending(node, rebuilt) == ".yaml" for node in nodes] == [False, True, True]


def test_only_this_stacks_leftover_uploads_are_deleted(tmp_path, monkeypatch):
    monkeypatch.setenv("PROXMOX_VE_TMPDIR", str(tmp_path))
    user_data = state().first_boots[WITHOUT_DISK].outputs["user_data"]
    for name, text in {"raw1": user_data, "raw2": "#cloud-config\nhostname: other\n", "notes": user_data}.items():
        (tmp_path / name).write_text(text)
    stale_uploads.remove(state())
    assert sorted(file.name for file in tmp_path.iterdir()) == ["notes", "raw2"]


def test_the_program_refuses_before_it_registers_anything(monkeypatch):
    registered = []
    monkeypatch.setattr(endpoint, "first_answering", lambda endpoints: endpoints[0])
    monkeypatch.setattr(graph.Graph, "add", lambda _, resource: registered.append(resource))
    monkeypatch.setattr(
        graph._Mocks, "call", lambda _, args: {"outputs": copy.deepcopy(STATE) if "stackName" in args.args else {}}
    )
    config = graph.stack_config()
    nodes = json.loads(config["swarm:nodes"])
    nodes[WITH_DISK]["data"] = 0
    with pytest.raises(pulumi.RunError, match=f"--remove {WITH_DISK}-data"):
        graph.run_main({**config, "swarm:nodes": json.dumps(nodes), "swarm:stacks": "{}"}, preview=True)
    assert registered == []


def test_vms_in_the_state_need_the_proxmox_section():
    with pytest.raises(client.ProxmoxError, match="no proxmox section"):
        client.open_client(NO_PROXMOX)
