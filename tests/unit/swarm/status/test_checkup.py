"""The addresses to which `doctor` sends its port probes."""

from dataclasses import replace

import pytest

from proxmox_swarm.host.target import Target
from proxmox_swarm.swarm.status import checkup
from tests.unit.components.test_preflight import declared


@pytest.mark.parametrize(
    ("network", "ip", "overlay"),
    [
        ("main", 31, ["192.168.4.31"]),
        ("main", 59, ["192.168.4.31"]),
        ("storage", 31, ["192.168.12.31"]),
        ("storage", 59, []),
    ],
)
def test_no_probe_goes_to_an_address_that_up_has_not_applied(network, ip, overlay):
    settings = declared({"docker-app-2": {"ip": ip}})
    settings = replace(settings, cluster=settings.cluster.model_copy(update={"data_path": network}))
    probes = list(checkup._probes(settings, "docker-app-1", Target("docker-app-2", "192.168.4.31", "ansible", "")))
    assert [probe.address for probe in probes if probe.port == 4789] == overlay
    assert [probe.address for probe in probes if probe.port in (2377, 7946)] == ["192.168.4.31"] * 3
