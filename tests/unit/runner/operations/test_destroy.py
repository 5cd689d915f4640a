"""``destroy``: its summary, confirmation and refusals, and the state that it passes to Pulumi."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import pytest

from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.common.run_options import RunOptions
from proxmox_swarm.proxmox import endpoint
from proxmox_swarm.proxmox.api.client import Guest, ProxmoxError
from proxmox_swarm.proxmox.ownership import Marker
from proxmox_swarm.runner import machines
from proxmox_swarm.runner.operations import destroy as operation
from proxmox_swarm.runner.operations.destroy import destroy
from proxmox_swarm.runner.operations.refresh import refresh
from tests.unit.runner.fake_pulumi import FakePulumi
from tests.unit.runner.states import DYNAMIC_PREFIX, PREFIX, VM, find, node_resources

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
    first = operation.last_settings(fake.project, "prod").proxmox.endpoints[0]
    resources = [
        {"urn": f"{PREFIX}${PROVIDER}::proxmox", "type": PROVIDER, "custom": True, "inputs": {"endpoint": first}},
        *node_resources(ONE, "pve01", data=True),
        *node_resources(TWO, "pve02"),
        {"urn": "urn:pulumi:prod::swarm::swarm:index:Stack::shop", "type": "swarm:index:Stack", "custom": False},
    ]
    for resource in resources:
        if resource["type"] == f"{DYNAMIC_PREFIX}Claim" or resource["urn"].endswith("-data"):
            resource["protect"] = True
        if resource["type"] == f"{DYNAMIC_PREFIX}Claim":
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


def starting_state(pulumi: FakePulumi, command: str = "destroy"):
    """The state that Pulumi's last run of this command started with."""
    return [call for call in pulumi.calls if call["words"][0] == command][-1]["state"]["deployment"]


def protected(state):
    return {resource["urn"] for resource in state["resources"] if resource.get("protect")}


def unprotect(pulumi: FakePulumi) -> None:
    pulumi.state = {"resources": [{**resource, "protect": False} for resource in pulumi.state["resources"]]}


def row(messages, *words):
    (found,) = [line for line in messages if all(word in line for word in words)]
    return found


# -- confirmation ------------------------------------------------------------------------------------------------------


def test_vms_data_disks_and_stacks_are_listed_before_the_name_is_asked(pulumi, proxmox):
    proxmox.configs[TWO]["scsi3"] = f"nas:vm-{proxmox.vms[TWO].vm_id}-disk-1,size=2T"
    messages, listed = [], []
    destroy(pulumi.stack, messages.append, ask=lambda _: listed.extend(messages) or "prod")
    assert row(listed, ONE, f"{proxmox.vms[ONE].vm_id} on pve01")
    assert row(listed, ONE, "300 GiB", "tank")
    assert row(listed, TWO, "scsi3", "2 TiB", "nas")
    assert row(listed, "shop")
    assert pulumi.command_lines() == ["destroy --ignore-protect --yes --skip-preview --stack prod --non-interactive"]


@pytest.mark.parametrize("answer", [{"ask": lambda _: "yes"}, {"confirmed": "staging"}, {"confirmed": ""}])
def test_a_wrong_confirmation_changes_nothing(pulumi, answer):
    before = pulumi.state
    with pytest.raises(CommandError):
        destroy(pulumi.stack, print, **answer)
    assert (pulumi.command_lines(), pulumi.state) == ([], before)


def test_without_its_name_a_protected_stack_is_refused(pulumi):
    before = pulumi.state
    with pytest.raises(CommandError, match="proxmox-swarm destroy --stack prod --confirm prod"):
        destroy(pulumi.stack, print)
    assert (pulumi.command_lines(), pulumi.state) == ([], before)


def test_without_its_name_an_unprotected_stack_is_destroyed(pulumi):
    unprotect(pulumi)
    destroy(pulumi.stack, print)
    assert pulumi.command_lines() == ["destroy --yes --skip-preview --stack prod --non-interactive"]


@pytest.mark.parametrize(
    "part",
    [{"options": ["--exclude-protected"]}, {"options": ["--target=x"]}, {"exclude": [ONE, TWO]}],
)
def test_a_partial_destroy_respects_protection(pulumi, part):
    destroy(pulumi.stack, print, **part)
    [command] = pulumi.command_lines()
    assert "--ignore-protect" not in command


@pytest.mark.parametrize(("keys", "purged"), [({"confirmed": "prod"}, True), ({"options": ["--target=x"]}, False)])
def test_only_destroying_the_vms_takes_them_out_of_backup_jobs(pulumi, keys, purged):
    destroy(pulumi.stack, print, **keys)
    vms = [
        r for r in starting_state(pulumi, "destroy")["resources"] if r["type"] == VM and not r["urn"].endswith("-data")
    ]
    assert {vm["outputs"]["purgeOnDestroy"] for vm in vms} == {purged}


def test_a_partial_destroy_lists_its_deletions_before_the_prompt(pulumi):
    def refuse(_: str) -> None:
        raise CommandError("no")

    def step(op, name):
        old = {"urn": f"urn:x::{name}", "type": f"{DYNAMIC_PREFIX}Service", "custom": True}
        return {"op": op, "urn": old["urn"], "oldState": old}

    pulumi.preview = {"steps": [step("delete", "shop_web"), step("delete", "shop_db"), step("same", "other_web")]}
    messages = []
    with pytest.raises(CommandError, match="no"):
        destroy(pulumi.stack, messages.append, options=["--target", "x"], confirm=refuse)
    assert row(messages, "service").split()[1:] == ["shop_db,", "shop_web"]
    [command] = pulumi.command_lines()
    assert "--target x --preview-only" in command


@pytest.mark.parametrize("exists", [True, False])
def test_a_missing_or_empty_stack_is_not_an_error(pulumi, exists):
    pulumi.state = {}
    if not exists:
        pulumi._file.unlink()
    destroy(pulumi.stack, print, ask=pytest.fail)
    assert pulumi.command_lines() == []


# -- refused before anything is deleted --------------------------------------------------------------------------------


def test_an_offline_host_is_refused_unless_its_nodes_are_excluded(pulumi, proxmox):
    proxmox.offline["pve02"] = "is offline"
    with pytest.raises(CommandError, match=rf"pve02.*{TWO}.*forget-host"):
        destroy(pulumi.stack, print, confirmed="prod")
    assert pulumi.command_lines() == []
    destroy(pulumi.stack, print, confirmed="prod", exclude=[TWO])
    destroy(pulumi.stack, print, options=["--target", "x"])
    assert len(pulumi.command_lines()) == 2


def test_a_vm_with_proxmox_protection_is_refused(pulumi, proxmox):
    proxmox.configs[TWO]["protection"] = 1
    with pytest.raises(CommandError, match=f"qm set {proxmox.vms[TWO].vm_id} --protection 0"):
        destroy(pulumi.stack, print, confirmed="prod")
    assert pulumi.command_lines() == []


def test_destroy_fails_if_the_token_cannot_see_all_vms(pulumi, proxmox):
    del proxmox.vms[TWO]
    proxmox.sees_all = False
    with pytest.raises(ProxmoxError):
        destroy(pulumi.stack, print, confirmed="prod")
    assert pulumi.command_lines() == []


# -- finishing ---------------------------------------------------------------------------------------------------------


def test_resources_stay_protected_after_a_failed_destroy(pulumi):
    before = protected(pulumi.state)
    pulumi.codes = {"destroy": 255}
    with pytest.raises(CommandError):
        destroy(pulumi.stack, print, confirmed="prod")
    assert protected(starting_state(pulumi)) == protected(pulumi.state) == before != set()


@pytest.mark.parametrize("command", ["destroy", "refresh"])
def test_a_lost_endpoint_is_replaced_without_running_the_program(pulumi, monkeypatch, command):
    endpoints = operation.last_settings(pulumi.project, "prod").proxmox.endpoints
    foreign = {"urn": f"urn:pulumi:prod::swarm::{PROVIDER}::proxmox", "type": PROVIDER, "custom": True}
    foreign["inputs"] = {"endpoint": endpoints[0]}
    pulumi.state = {"resources": [*pulumi.state["resources"], foreign]}
    monkeypatch.setattr(endpoint, "answers", lambda one: one != endpoints[0])
    destroy(pulumi.stack, print, confirmed="prod") if command == "destroy" else refresh(pulumi.stack, print)
    state = starting_state(pulumi, command)
    assert [r["inputs"]["endpoint"] for r in state["resources"] if r["type"] == PROVIDER] == [*endpoints[1::-1]]
    assert find(state, f"{DYNAMIC_PREFIX}Claim", ONE)["outputs"]["endpoints"] == list(endpoints)
    assert "--run-program" not in pulumi.command_lines()[0]


@pytest.mark.parametrize("command", ["destroy", "refresh"])
def test_vms_of_an_earlier_release_are_migrated_to_keep_unreferenced_disks(pulumi, command):
    for _ in range(2):
        destroy(pulumi.stack, print, confirmed="prod") if command == "destroy" else refresh(pulumi.stack, print)
    vms = [r for r in starting_state(pulumi, command)["resources"] if r["type"] == VM]
    assert [(vm["inputs"][FLAG], vm["outputs"][FLAG]) for vm in vms] == [(False, False)] * 3
    assert sum(call["words"][:2] == ["stack", "import"] for call in pulumi.calls) == 1


@pytest.mark.parametrize(
    ("config", "deleted"),
    [
        (None, False),
        ({"name": "mail"}, False),
        ({"name": TWO, "description": str(Marker("swarm", "prod", TWO, "another"))}, False),
        ({"name": TWO}, True),
    ],
    ids=["gone", "id reused", "another stack's", "notes removed"],
)
def test_only_the_stacks_own_vms_are_deleted(pulumi, proxmox, config, deleted):
    if config is None:
        del proxmox.vms[TWO]
    proxmox.configs[TWO] = config
    messages = []
    destroy(pulumi.stack, messages.append, confirmed="prod")
    assert [not find(starting_state(pulumi), VM, name).get("retainOnDelete") for name in (ONE, TWO)] == [True, deleted]
    assert row(messages, TWO).split()[0] == ("VM" if deleted else "skipped")


def test_a_migrated_vm_is_deleted_on_its_current_host(pulumi, proxmox):
    proxmox.vms[TWO] = replace(proxmox.vms[TWO], host="pve03")
    destroy(pulumi.stack, print, confirmed="prod")
    assert find(starting_state(pulumi), VM, TWO)["outputs"]["nodeName"] == "pve03"


def test_destroy_waits_for_a_running_backup(pulumi, proxmox):
    proxmox.configs[TWO]["lock"] = "backup"
    destroy(pulumi.stack, print, confirmed="prod")
    assert proxmox.waited == [TWO]


def test_a_vm_that_a_killed_run_was_deleting_is_waited_for_and_then_skipped(pulumi, proxmox):
    state = pulumi.state
    pulumi.state = {**state, "pending_operations": [{"type": "deleting", "resource": find(state, VM, TWO)}]}
    proxmox.wait_for_tasks = lambda *_, **__: proxmox.vms.pop(TWO, None)
    destroy(pulumi.stack, print, confirmed="prod")
    assert find(starting_state(pulumi), VM, TWO)["retainOnDelete"]
    assert not starting_state(pulumi).get("pending_operations")
    assert len(pulumi.command_lines()) == 1


def test_rules_do_not_block_refresh_or_destroy(pulumi):
    """Both run the program if the user passes --run-program."""
    refresh(pulumi.stack, print)
    destroy(pulumi.stack, print, confirmed="prod")
    runs = [RunOptions.of(call["environment"]) for call in pulumi.calls if call["words"][0] in ("refresh", "destroy")]
    assert runs == [RunOptions(rules_refuse=False)] * 2


def test_the_protect_option_of_the_program_is_never_overridden(pulumi: FakePulumi) -> None:
    cluster = {"urn": f"{PREFIX}::prod", "type": "swarm:index:SwarmCluster", "protect": True}
    pulumi.state = {"resources": [cluster, *pulumi.state["resources"]]}
    with pytest.raises(CommandError, match="protect=True"):
        operation.destroy(pulumi.stack, print, confirmed="prod")
    assert not pulumi.command_lines("destroy")
