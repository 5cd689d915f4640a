"""The test cluster inherits a stack's site settings, and uses no ID or address of the stack or another guest."""

from __future__ import annotations

import pytest
import yaml

from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.runner.stack_settings import read_settings
from proxmox_swarm.selftest import plan as module
from proxmox_swarm.selftest.plan import Options, choose


def planned(project, options=None, guests=None, answering=()):
    """``guests`` are addresses by VM id."""
    guests = guests or {}

    def ask(path, **_):
        if path == "cluster/resources":
            return [{"vmid": vm_id, "node": "pve01", "type": "qemu"} for vm_id in guests]
        return {"ipconfig0": f"ip={guests[int(path.split('/')[3])]}/24"}

    stack = read_settings(project, "prod")
    return choose(
        project, stack, ask, options or Options(), lambda _, candidates: [a for a in candidates if a in answering]
    ).settings()


def change(project, **sections):
    file = project / "Pulumi.prod.yaml"
    content = yaml.safe_load(file.read_text())
    for name, values in sections.items():
        content["config"].setdefault(f"swarm:{name}", {}).update(values)
    file.write_text(yaml.safe_dump(content))


def test_the_test_cluster_inherits_site_settings_but_none_with_external_effects(project) -> None:
    change(
        project,
        docker={"repository": {"url": "http://mirror.example/linux"}},
        deadlines={"boot": "25m"},
        proxmox={"protect": False},
        cluster={"virtualIp": {"address": "192.168.4.20"}, "hooks": {"afterUp": "notify"}},
        os={"mounts": [{"source": "nas:/export", "path": "/mnt/nas"}]},
    )
    stack, test = read_settings(project, "prod"), planned(project)
    assert (test.proxmox.image, test.proxmox.endpoints) == (stack.proxmox.image, stack.proxmox.endpoints)
    assert (test.docker.repository, test.os.dns, test.deadlines) == (
        stack.docker.repository,
        stack.os.dns,
        stack.deadlines,
    )
    assert test.proxmox.protect and test.marker not in (stack.marker, planned(project).marker)
    assert not (test.cluster.virtual_ip or test.cluster.hooks or test.os.mounts or test.stacks or test.secrets)
    manager, worker = test.nodes.values()
    assert manager.host != worker.host and (manager.data, worker.data.size) == (None, 1)


def test_addresses_and_ids_avoid_the_stack_other_guests_and_responding_hosts(project, monkeypatch) -> None:
    monkeypatch.setattr(module, "IDS", [4099])
    change(project, cluster={"virtualIp": {"address": "192.168.4.51"}})
    test = planned(project, guests={4099: "192.168.4.52", 4104: "10.0.0.1"}, answering=["192.168.4.54"])
    manager, worker = test.nodes.values()
    assert (manager.address, worker.address) == ("192.168.4.53", "192.168.4.55")
    assert (manager.vm_id, worker.vm_id, worker.data.holder_id) == (4103, 4105, 4106)


def test_a_single_node_is_a_manager_with_a_data_disk_at_the_requested_host_and_address(project) -> None:
    [node] = planned(project, Options(1, ["pve03"], 200)).nodes.values()
    assert (node.role, node.host, node.address, node.data.size) == ("manager", "pve03", "192.168.4.200", 1)


@pytest.mark.parametrize(
    ("options", "named"),
    [(Options(ip=29), "192.168.4.30"), (Options(hosts=["pve09"]), "pve09"), (Options(ip=254), "192.168.4.255")],
)
def test_unsatisfiable_options_are_refused(project, options, named) -> None:
    with pytest.raises(CommandError, match=named):
        planned(project, options)


def test_a_network_without_a_free_address_is_refused(project) -> None:
    with pytest.raises(CommandError, match="--ip"):
        planned(project, answering=[f"192.168.4.{last}" for last in range(256)])


def test_an_encrypted_value_is_not_passed_on_as_text(project) -> None:
    change(project, docker={"daemon": {"proxies": {"http-proxy": {"secure": "v1:abc"}}}})
    with pytest.raises(CommandError, match="value in docker"):
        planned(project)


def test_the_test_manager_gets_the_data_disk_if_the_stack_has_one_manager(project) -> None:
    change(project, nodes={"docker-app-2": {"host": "pve02", "id": 4101, "ip": 31}})
    change(project, nodes={"docker-app-3": {"host": "pve03", "id": 4102, "ip": 32}})
    assert [(node.role, node.data is not None) for node in planned(project).nodes.values()] == [
        ("manager", True),
        ("worker", False),
    ]
