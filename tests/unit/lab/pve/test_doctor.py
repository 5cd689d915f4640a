"""The findings of `doctor` on the lab's schema-checked Proxmox VE API, with one fault at a time."""

from __future__ import annotations

import asyncio
import re
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from proxmox_swarm.lab.pve.hosts.reports import report
from proxmox_swarm.proxmox.api.client import ProxmoxError
from proxmox_swarm.proxmox.doctor import Finding, examine
from proxmox_swarm.proxmox.failover import check_ha, migration_hint
from proxmox_swarm.proxmox.rights import ROLES
from proxmox_swarm.settings import Settings, load, read_stack_file
from tests import golden
from tests.unit.components.graph import prod
from tests.unit.lab.pve.support import Api, Cluster

ROOT = Path(__file__).parents[4]
SETTINGS = load(read_stack_file(ROOT / "Pulumi.prod.yaml", "swarm"), project="swarm", stack="prod", base=ROOT)
NODE, ADDRESS = SETTINGS.workers[0].name, SETTINGS.workers[0].address
#: GiB of all disks that go to tank, on whatever host.
ON_TANK = sum(
    node.boot + (node.data.size if node.data else 0) for node in SETTINGS.nodes.values() if node.datastore == "tank"
)
Override = Callable[[str, Any], Any]


def run_doctor(
    cluster: Cluster,
    override: Override = lambda _path, response: response,
    version: str = "9.2.1",
    guest: dict[str, Any] | None = None,
    settings: Settings = SETTINGS,
    **options: Any,
) -> list[Finding]:
    """Return all findings, with the API's responses changed by ``override``. Creates ``guest`` first, if given."""

    async def scenario(api: Api) -> list[Finding]:
        loop = asyncio.get_running_loop()
        if guest:
            assert await api.task("POST", "nodes/pve01/qemu", **guest) == "OK"
            report(api.pve)

        def ask(path: str, /, **parameters: str) -> Any:
            return override(path, asyncio.run_coroutine_threadsafe(api.get(path, **parameters), loop).result())

        return await asyncio.to_thread(lambda: list(examine(settings, version, ask, "swarm@pve", **options)))

    found: list[Finding] = cluster.run(scenario)
    return found


def problems(found: list[Finding]) -> dict[str, tuple[str, str]]:
    return {finding.what: (finding.problem, finding.fix) for finding in found if finding.problem}


def with_fields(path: str, **keys: Any) -> Override:
    """Return an override that sets these fields in each entry at a path."""

    def override(requested: str, response: Any) -> Any:
        return [{**entry, **keys} for entry in response] if requested == path else response

    return override


def test_a_correctly_configured_cluster_has_no_problems(cluster: Cluster) -> None:
    found = run_doctor(cluster)
    assert problems(found) == {}
    assert {"host", "privileges", "storage", "bridge"} - {finding.what.split()[0] for finding in found} == {"host"}


@pytest.mark.parametrize(
    ("override", "subject", "problem", "fix"),
    [
        (
            with_fields("nodes/pve02/network", bridge_vlan_aware=0, bridge_ports=""),
            "bridge vmbr0 of pve02",
            ["VLAN-aware"],
            ["bridge-vids 2-4094"],
        ),
        (with_fields("nodes/pve02/network", bridge_vids="2-3 12"), "bridge vmbr0 of pve02", ["4"], ["2-3 12 4"]),
        (
            with_fields("nodes/pve02/network", bridge_vids=""),
            "bridge vmbr0 of pve02",
            ["VLANs 4, 12"],
            ["bridge-vids 2-4094"],
        ),
        (with_fields("nodes/pve02/network", iface="vmbr7"), "bridge vmbr0 of pve02", [], ["`networks`"]),
        (
            with_fields("nodes/pve01/storage", content="images"),
            "storage local of pve01",
            ["import"],
            ["--content images,import"],
        ),
        (with_fields("nodes/pve01/storage", active=0), "storage local of pve01", [], ["pvesm status"]),
        (with_fields("nodes/pve01/storage", avail=1 << 30), "storage tank of pve01", ["1 GiB"], []),
        (with_fields("nodes/pve01/storage", storage="other"), "storage tank of pve01", [], ["hosts.pve01"]),
        (with_fields("nodes", status="offline"), "host pve03", [], []),
        (with_fields("nodes", status="offline"), "quorum", ["0 of 3"], ["pvecm qdevice setup"]),
        (with_fields("nodes", node="pve09"), "host pve03", ["pve09"], ["proxmox.hosts"]),
        (with_fields("nodes", maxmem=4 << 30), "memory of pve01", ["4 GiB"], ["memory"]),
        (
            with_fields("nodes/pve01/storage", avail=1 << 28),
            "storage local of pve01",
            ["0 GiB", "1"],
            [],
        ),
        (
            with_fields("nodes/pve01/storage", avail=(ON_TANK - 1) << 30, shared=1),
            "storage tank of pve01",
            [f"{ON_TANK - 1}", str(ON_TANK)],
            [],
        ),
        (
            with_fields("nodes/pve01/storage", enabled=0, active=0),
            "storage local of pve01",
            [],
            ["local"],
        ),
        (
            with_fields("nodes/pve01/storage", content="images", type="lvmthin"),
            "storage local of pve01",
            ["lvmthin", "import, snippets"],
            ["proxmox.hosts.pve01"],
        ),
        (  # version 8 only
            with_fields("nodes/pve01/storage", content="images", type="glusterfs"),
            "storage local of pve01",
            ["import"],
            ["local", "--content", "images,import"],
        ),
    ],
)
def test_each_problem_is_reported_with_its_fix(
    override: Override, subject: str, problem: list[str], fix: list[str], cluster: Cluster
) -> None:
    found = problems(run_doctor(cluster, override))
    golden.check(found[subject][0], *problem)
    golden.check(found[subject][1], *fix)


@pytest.mark.parametrize(
    ("guest", "subject", "problem", "fix"),
    [
        ({"vmid": 4100}, "VM ids", ["4100", "mail"], ["id"]),
        (
            {"vmid": 100, "ipconfig0": f"ip={ADDRESS}/24"},
            "addresses",
            [ADDRESS, NODE, "100", "mail"],
            ["ip"],
        ),
    ],
)
def test_a_vm_id_or_address_in_use_is_reported(
    guest: dict[str, Any], subject: str, problem: list[str], fix: list[str], cluster: Cluster
) -> None:
    found = problems(run_doctor(cluster, guest={"name": "mail", **guest}))
    assert list(found) == [subject]
    golden.check(found[subject][0], *problem)
    golden.check(found[subject][1], *fix)


def test_a_role_that_lacks_a_privilege_is_reported_with_the_command_to_fix_it(cluster: Cluster) -> None:
    """Granting the role again does not help."""

    def override(path: str, response: Any) -> Any:
        held = {role: [name for name in names if name != "VM.PowerMgmt"] for role, names in ROLES.items()}
        if path == "access/permissions":
            return {at: dict.fromkeys((name for names in held.values() for name in names), 1) for at in response}
        return (
            [{"roleid": role, "privs": ",".join(names)} for role, names in held.items()]
            if path == "access/roles"
            else response
        )

    assert problems(run_doctor(cluster, override)) == {
        "privileges on /vms": (
            "lacks VM.PowerMgmt",
            'pveum role modify SwarmMachines --append 1 --privs "VM.PowerMgmt" && '
            "pveum acl modify /vms --users swarm@pve --roles SwarmMachines",
        )
    }


@pytest.mark.parametrize(("version", "name"), [("9.2.1", "VM.GuestAgent.Audit"), ("8.4.1", "VM.Monitor")])
def test_a_missing_privilege_is_reported_by_its_version_specific_name(
    version: str, name: str, cluster: Cluster
) -> None:
    def override(path: str, response: Any) -> Any:
        return {at: {"VM.Allocate": 1} for at in response} if path == "access/permissions" else response

    found = problems(run_doctor(cluster, override, version))
    assert name in found["privileges on /vms"][0] and "VM.Allocate," not in found["privileges on /vms"][0]
    assert (
        "pveum acl modify /storage/tank --users swarm@pve --roles SwarmDisks" in found["privileges on /storage/tank"][1]
    )


@pytest.mark.parametrize(
    ("version", "path", "name"),
    [("9.2.1", "/mapping/cpu/mine", "Mapping.Use"), ("9.1.4", "/nodes", "Sys.Audit"), ("8.4.1", "/nodes", "Sys.Audit")],
)
def test_a_custom_cpu_type_needs_a_privilege(version: str, path: str, name: str, cluster: Cluster) -> None:
    def override(requested: str, response: Any) -> Any:
        return {at: {"Sys.AccessNetwork": 1} for at in response} if requested == "access/permissions" else response

    found = problems(run_doctor(cluster, override, version, settings=node_settings(cpuType="custom-mine")))
    golden.check(found[f"privileges on {path}"][0], name)
    assert f'pveum role add SwarmModels --privs "{name}"' in found[f"privileges on {path}"][1]


def test_a_denied_storage_listing_is_reported_and_the_other_checks_continue(cluster: Cluster) -> None:
    def override(path: str, response: Any) -> Any:
        if path == "nodes/pve01/storage":
            raise ProxmoxError("403 Permission check failed")
        return response

    assert list(problems(run_doctor(cluster, override))) == ["storages of pve01"]


def test_the_manual_setup_page_creates_the_required_roles() -> None:
    manual = (ROOT / "docs" / "manual-setup.md").read_text()
    documented = {name: set(held.split()) for name, held in re.findall(r'role add (\w+) --privs "([^"]+)"', manual)}
    assert documented == {name: set(held) for name, held in ROLES.items()}


def node_settings(**keys: Any) -> Settings:
    """The settings with these keys at one node."""
    raw: dict[str, Any] = read_stack_file(ROOT / "Pulumi.prod.yaml", "swarm")
    nodes = {**raw["nodes"], "docker-infra-1": {**raw["nodes"]["docker-infra-1"], **keys}}
    return load({**raw, "nodes": nodes}, project="swarm", stack="prod", base=ROOT)


def under_ha(ha: dict[str, Any]) -> Settings:
    return node_settings(ha=ha)


def test_ha_needs_shared_storage(cluster: Cluster) -> None:
    [(subject, (problem, fix))] = problems(run_doctor(cluster, settings=under_ha({}))).items()
    assert subject == "HA of docker-infra-1"
    golden.check(problem, "tank", "local")
    golden.check(fix)
    shared = with_fields("cluster/resources", shared=1)
    assert problems(run_doctor(cluster, shared, settings=under_ha({}))) == {}


@pytest.mark.parametrize(
    ("version", "ha", "problem"),
    [("8.4.1", {}, []), ("9.2.1", {"group": "swarm"}, [])],
)
def test_an_ha_group_is_required_on_version_8_and_refused_on_version_9(
    cluster: Cluster, version: str, ha: dict[str, Any], problem: list[str]
) -> None:
    shared = with_fields("cluster/resources", shared=1)
    found = problems(run_doctor(cluster, shared, version, settings=under_ha(ha)))
    golden.check(found["HA of docker-infra-1"][0], *problem)


@pytest.mark.parametrize(
    ("groups", "problem"),
    [(["swarm"], None), (["other"], "swarm"), (None, None)],  # None: the privilege check reports the problem
)
def test_a_missing_ha_group_is_reported(groups: list[str] | None, problem: str | None) -> None:
    """Version 8 accepts any name for a new resource, and then prefers no host."""

    def ask(path: str, /, **_: str) -> Any:
        if path == "cluster/ha/groups":
            if groups is None:
                raise ProxmoxError("403 Permission check failed (/, Sys.Audit)")
            return [{"group": name, "nodes": "pve01:2,pve02"} for name in groups]
        return [{"storage": name, "shared": 1} for name in ("tank", "local")] if path == "cluster/resources" else []

    found = problems(list(check_ha(under_ha({"group": "swarm"}), "8.4.1", ask)))
    assert list(found) == (["HA of docker-infra-1"] if problem else [])
    for message, fix in found.values():
        golden.check(message, problem)
        assert "`ha-manager groupadd prefer-pve01 --nodes pve01`" in fix


def test_ha_privileges_are_requested_on_the_root_path_without_propagation(cluster: Cluster) -> None:
    def override(path: str, response: Any) -> Any:
        return {} if path == "access/permissions" and "/" in response else response

    found = problems(run_doctor(cluster, override, settings=under_ha({})))
    assert found["privileges on /"] == (
        "lacks Sys.Audit, Sys.Console",
        'pveum role add SwarmHA --privs "Sys.Audit Sys.Console" && '
        "pveum acl modify / --users swarm@pve --roles SwarmHA --propagate 0",
    )


def test_sys_modify_is_required_only_with_a_startup_order(cluster: Cluster) -> None:
    def override(path: str, response: Any) -> Any:
        return {} if path == "access/permissions" and "/" in response else response

    assert problems(run_doctor(cluster, override)) == {}
    assert problems(run_doctor(cluster, override, settings=node_settings(startup={"order": 2})))["privileges on /"] == (
        "lacks Sys.Modify",
        'pveum role add SwarmStartup --privs "Sys.Modify" && '
        "pveum acl modify / --users swarm@pve --roles SwarmStartup --propagate 0",
    )


@pytest.mark.parametrize(
    ("machine", "host", "advice"),
    [
        (None, "maintenance", ["pve01"]),
        ("ignored", "online", ["pve01"]),
        ("started", "maintenance", ["node-maintenance disable pve01"]),
        ("started", "online", ["ha-manager migrate vm:4200 pve01"]),
        ("started", None, ["ha-manager status"]),
    ],
)
def test_the_migration_hint_explains_how_to_move_a_vm_back(
    machine: str | None, host: str | None, advice: list[str]
) -> None:
    def ask(path: str, /, **_: str) -> Any:
        if path == "cluster/resources":
            return [{"vmid": 4200, "hastate": machine}]
        if host is None:
            raise ProxmoxError("403 Permission check failed (/, Sys.Audit)")
        return {"manager_status": {"node_status": {"pve01": host}}}

    golden.check(migration_hint(SETTINGS.nodes[NODE], "pve02", ask), *advice)


def test_the_datacenter_firewall_must_be_enabled(cluster: Cluster) -> None:
    def deny_firewall_options(path: str, response: Any) -> Any:
        if path == "cluster/firewall/options":
            raise ProxmoxError("403 Permission check failed (/, Sys.Audit)")
        return response

    settings = prod(os=lambda _: {"firewall": {"proxmox": True}})
    golden.check(problems(run_doctor(cluster, settings=settings))["datacenter firewall"][0])
    found = run_doctor(cluster, deny_firewall_options, settings=settings)
    assert problems(found) == {}
    golden.check([finding.what for finding in found if "firewall" in finding.what])
    cluster.run(lambda api: api.call("PUT", "cluster/firewall/options", enable=1))
    assert problems(run_doctor(cluster, settings=settings)) == {}
