"""What ``destroy`` lists, asks and refuses, and the state that it gives to Pulumi."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import pytest

from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.proxmox import endpoint
from proxmox_swarm.proxmox.api.client import Guest, ProxmoxError
from proxmox_swarm.proxmox.ownership import Marker
from proxmox_swarm.runner import machines
from proxmox_swarm.runner.operations import destroy as operation
from proxmox_swarm.runner.operations.destroy import destroy
from proxmox_swarm.runner.operations.refresh import refresh
from proxmox_swarm.settings.run_options import RunOptions
from tests.unit.runner.fake_pulumi import FakePulumi
from tests.unit.runner.states import OURS, PREFIX, VM, find, of_node

ONE, TWO = "docker-app-1", "docker-app-2"
PROVIDER = "pulumi:providers:proxmoxve"
FLAG = "deleteUnreferencedDisksOnDestroy"


class Proxmox:
    """The VMs of a state, as Proxmox VE lists them."""

    def __init__(self, state):
        self.vms, self.configs, self.offline, self.waited = {}, {}, {}, []
        self.sees_all = True
        for resource in state["resources"]:
            if resource["type"] == VM:
                name, inputs = resource["urn"].rpartition("::")[2], resource["inputs"]
                node = name.removesuffix("-data")
                self.vms[name] = Guest(inputs["vmId"], name, inputs["nodeName"], "qemu", "running", ())
                self.configs[name] = {
                    "name": name,
                    "description": str(Marker("swarm", "prod", node, f"word-{node}")),
                    "scsi0": f"tank:vm-{inputs['vmId']}-disk-0,discard=on,size={20 if name == node else 300}G",
                }

    def guests(self):
        return tuple(self.vms.values())

    def config(self, guest):
        return self.configs[guest.name]

    def require_all_guests_visible(self):
        if not self.sees_all:
            raise ProxmoxError("VM.Audit")

    def wait_for_tasks(self, hosts, vm_ids, *, timeout):
        self.waited += sorted(hosts)

    def wait_unlocked(self, guest, *, timeout, say):
        self.waited.append(guest.name)


@pytest.fixture
def pulumi(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> FakePulumi:
    """A protected stack as the last release recorded it."""
    monkeypatch.setenv("HOME", str(tmp_path))
    fake = FakePulumi(tmp_path)
    first = operation.read_settings(fake.project, "prod").proxmox.endpoints[0]
    resources = [
        {"urn": f"{PREFIX}${PROVIDER}::proxmox", "type": PROVIDER, "custom": True, "inputs": {"endpoint": first}},
        *of_node(ONE, "pve01", data=True),
        *of_node(TWO, "pve02"),
        {"urn": "urn:pulumi:prod::swarm::swarm:index:Stack::shop", "type": "swarm:index:Stack", "custom": False},
    ]
    for resource in resources:
        if resource["type"] == f"{OURS}Claim" or resource["urn"].endswith("-data"):
            resource["protect"] = True
        if resource["type"] == f"{OURS}Claim":
            resource["outputs"]["endpoints"] = [first]
        if resource["type"] == VM:
            resource["outputs"][FLAG] = True
    fake.state = {"resources": resources}
    return fake


@pytest.fixture(autouse=True)
def proxmox(pulumi: FakePulumi, monkeypatch: pytest.MonkeyPatch) -> Proxmox:
    fake = Proxmox(pulumi.state)
    monkeypatch.setattr(machines, "open_client", lambda _: fake)
    monkeypatch.setattr(machines, "unavailable_hosts", lambda *_: fake.offline)
    monkeypatch.setattr(endpoint, "answers", lambda _: True)
    return fake


def seen(pulumi: FakePulumi, command: str = "destroy"):
    """The state that Pulumi's last run of this command started with."""
    return [call for call in pulumi.calls if call["words"][0] == command][-1]["state"]["deployment"]


def protected(state):
    return {resource["urn"] for resource in state["resources"] if resource.get("protect")}


def unprotect(pulumi: FakePulumi) -> None:
    pulumi.state = {"resources": [{**resource, "protect": False} for resource in pulumi.state["resources"]]}


def row(said, *words):
    (found,) = [line for line in said if all(word in line for word in words)]
    return found


# -- asking ------------------------------------------------------------------------------------------------------------


def test_vms_data_disks_and_stacks_are_listed_before_the_name_is_asked(pulumi, proxmox):
    proxmox.configs[TWO]["scsi3"] = f"nas:vm-{proxmox.vms[TWO].vm_id}-disk-1,size=2T"
    said, listed = [], []
    destroy(pulumi.stack, said.append, ask=lambda _: listed.extend(said) or "prod")
    assert row(listed, ONE, f"{proxmox.vms[ONE].vm_id} on pve01")
    assert row(listed, ONE, "300 GiB", "tank")
    assert row(listed, TWO, "scsi3", "2 TiB", "nas")
    assert row(listed, "shop")
    assert pulumi.did() == ["destroy --ignore-protect --yes --skip-preview --stack prod --non-interactive"]


@pytest.mark.parametrize("answer", [{"ask": lambda _: "yes"}, {"confirmed": "staging"}, {"confirmed": ""}])
def test_any_other_answer_changes_nothing(pulumi, answer):
    before = pulumi.state
    with pytest.raises(CommandError):
        destroy(pulumi.stack, print, **answer)
    assert (pulumi.did(), pulumi.state) == ([], before)


def test_without_its_name_a_protected_stack_is_refused(pulumi):
    before = pulumi.state
    with pytest.raises(CommandError, match="proxmox-swarm destroy --stack prod --confirm prod"):
        destroy(pulumi.stack, print)
    assert (pulumi.did(), pulumi.state) == ([], before)


def test_without_its_name_an_unprotected_stack_is_destroyed(pulumi):
    unprotect(pulumi)
    destroy(pulumi.stack, print)
    assert pulumi.did() == ["destroy --yes --skip-preview --stack prod --non-interactive"]


@pytest.mark.parametrize(
    "part",
    [{"options": ["--exclude-protected"]}, {"options": ["--target=x"]}, {"exclude": [ONE, TWO]}],
)
def test_protection_holds_for_a_part_of_the_stack(pulumi, part):
    destroy(pulumi.stack, print, **part)
    [command] = pulumi.did()
    assert "--ignore-protect" not in command


@pytest.mark.parametrize(("keys", "purged"), [({"confirmed": "prod"}, True), ({"options": ["--target=x"]}, False)])
def test_only_destroying_the_vms_takes_them_out_of_backup_jobs(pulumi, keys, purged):
    destroy(pulumi.stack, print, **keys)
    vms = [r for r in seen(pulumi, "destroy")["resources"] if r["type"] == VM and not r["urn"].endswith("-data")]
    assert {vm["outputs"]["purgeOnDestroy"] for vm in vms} == {purged}


def test_of_a_part_all_that_pulumi_would_delete_is_listed_first(pulumi):
    def refuse(_: str) -> None:
        raise CommandError("no")

    def step(op, name):
        old = {"urn": f"urn:x::{name}", "type": f"{OURS}Service", "custom": True}
        return {"op": op, "urn": old["urn"], "oldState": old}

    pulumi.preview = {"steps": [step("delete", "shop_web"), step("delete", "shop_db"), step("same", "other_web")]}
    said = []
    with pytest.raises(CommandError, match="no"):
        destroy(pulumi.stack, said.append, options=["--target", "x"], confirm=refuse)
    assert row(said, "service").split()[1:] == ["shop_db,", "shop_web"]
    [command] = pulumi.did()
    assert "--target x --preview-only" in command


@pytest.mark.parametrize("exists", [True, False])
def test_a_missing_or_empty_stack_is_no_error(pulumi, exists):
    pulumi.state = {}
    if not exists:
        pulumi._file.unlink()
    destroy(pulumi.stack, print, ask=pytest.fail)
    assert pulumi.did() == []


# -- refused before anything is deleted --------------------------------------------------------------------------------


def test_an_offline_host_is_refused_unless_its_nodes_stay(pulumi, proxmox):
    proxmox.offline["pve02"] = "is offline"
    with pytest.raises(CommandError, match=rf"pve02.*{TWO}.*forget-host"):
        destroy(pulumi.stack, print, confirmed="prod")
    assert pulumi.did() == []
    destroy(pulumi.stack, print, confirmed="prod", exclude=[TWO])
    destroy(pulumi.stack, print, options=["--target", "x"])
    assert len(pulumi.did()) == 2


def test_a_vm_with_proxmoxs_own_protection_is_refused(pulumi, proxmox):
    proxmox.configs[TWO]["protection"] = 1
    with pytest.raises(CommandError, match=f"qm set {proxmox.vms[TWO].vm_id} --protection 0"):
        destroy(pulumi.stack, print, confirmed="prod")
    assert pulumi.did() == []


def test_a_vm_that_the_token_may_not_see_is_not_forgotten(pulumi, proxmox):
    del proxmox.vms[TWO]
    proxmox.sees_all = False
    with pytest.raises(ProxmoxError):
        destroy(pulumi.stack, print, confirmed="prod")
    assert pulumi.did() == []


# -- finishing ---------------------------------------------------------------------------------------------------------


def test_what_a_failure_leaves_stays_protected(pulumi):
    before = protected(pulumi.state)
    pulumi.codes = {"destroy": 255}
    with pytest.raises(CommandError):
        destroy(pulumi.stack, print, confirmed="prod")
    assert protected(seen(pulumi)) == protected(pulumi.state) == before != set()


@pytest.mark.parametrize("command", ["destroy", "refresh"])
def test_a_lost_endpoint_is_replaced_without_running_the_program(pulumi, monkeypatch, command):
    endpoints = operation.read_settings(pulumi.project, "prod").proxmox.endpoints
    foreign = {"urn": f"urn:pulumi:prod::swarm::{PROVIDER}::proxmox", "type": PROVIDER, "custom": True}
    foreign["inputs"] = {"endpoint": endpoints[0]}
    pulumi.state = {"resources": [*pulumi.state["resources"], foreign]}
    monkeypatch.setattr(endpoint, "answers", lambda one: one != endpoints[0])
    destroy(pulumi.stack, print, confirmed="prod") if command == "destroy" else refresh(pulumi.stack, print)
    state = seen(pulumi, command)
    assert [r["inputs"]["endpoint"] for r in state["resources"] if r["type"] == PROVIDER] == [*endpoints[1::-1]]
    assert find(state, f"{OURS}Claim", ONE)["outputs"]["endpoints"] == list(endpoints)
    assert "--run-program" not in pulumi.did()[0]


@pytest.mark.parametrize("command", ["destroy", "refresh"])
def test_released_vms_are_migrated_to_leave_other_storages_alone(pulumi, command):
    for _ in range(2):
        destroy(pulumi.stack, print, confirmed="prod") if command == "destroy" else refresh(pulumi.stack, print)
    vms = [r for r in seen(pulumi, command)["resources"] if r["type"] == VM]
    assert [(vm["inputs"][FLAG], vm["outputs"][FLAG]) for vm in vms] == [(False, False)] * 3
    assert sum(call["words"][:2] == ["stack", "import"] for call in pulumi.calls) == 1


@pytest.mark.parametrize(
    ("now", "deleted"),
    [
        (None, False),
        ({"name": "mail"}, False),
        ({"name": TWO, "description": str(Marker("swarm", "prod", TWO, "another"))}, False),
        ({"name": TWO}, True),
    ],
    ids=["gone", "id reused", "another stack's", "notes removed"],
)
def test_only_the_stacks_own_vms_are_deleted(pulumi, proxmox, now, deleted):
    if now is None:
        del proxmox.vms[TWO]
    proxmox.configs[TWO] = now
    said = []
    destroy(pulumi.stack, said.append, confirmed="prod")
    assert [not find(seen(pulumi), VM, name).get("retainOnDelete") for name in (ONE, TWO)] == [True, deleted]
    assert row(said, TWO).split()[0] == ("VM" if deleted else "skipped")


def test_a_migrated_vm_is_deleted_where_it_is(pulumi, proxmox):
    proxmox.vms[TWO] = replace(proxmox.vms[TWO], host="pve03")
    destroy(pulumi.stack, print, confirmed="prod")
    assert find(seen(pulumi), VM, TWO)["outputs"]["nodeName"] == "pve03"


def test_a_running_backup_is_waited_for(pulumi, proxmox):
    proxmox.configs[TWO]["lock"] = "backup"
    destroy(pulumi.stack, print, confirmed="prod")
    assert proxmox.waited == [TWO]


def test_a_vm_that_a_killed_run_was_deleting_is_waited_for_and_then_skipped(pulumi, proxmox):
    state = pulumi.state
    pulumi.state = {**state, "pending_operations": [{"type": "deleting", "resource": find(state, VM, TWO)}]}
    proxmox.wait_for_tasks = lambda *_, **__: proxmox.vms.pop(TWO, None)
    destroy(pulumi.stack, print, confirmed="prod")
    assert find(seen(pulumi), VM, TWO)["retainOnDelete"]
    assert not seen(pulumi).get("pending_operations")
    assert len(pulumi.did()) == 1


def test_no_rule_keeps_a_stack_from_being_looked_at_or_removed(pulumi):
    """Both run the program if the user passes --run-program."""
    refresh(pulumi.stack, print)
    destroy(pulumi.stack, print, confirmed="prod")
    runs = [RunOptions.of(call["environment"]) for call in pulumi.calls if call["words"][0] in ("refresh", "destroy")]
    assert runs == [RunOptions(rules_refuse=False)] * 2
