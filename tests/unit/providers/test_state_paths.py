"""The names stored in Pulumi's state. A change orphans deployed resources, so every move needs an alias."""

from __future__ import annotations

import base64
import importlib
import os
import pickletools
import pkgutil
import subprocess
import sys
from pathlib import Path

import pytest
from pulumi.dynamic import Resource
from pulumi.dynamic.dynamic import serialize_provider

import proxmox_swarm.providers
from proxmox_swarm.providers import state_paths
from proxmox_swarm.providers.base.provider import Provider
from tests.unit.components.graph import DYNAMIC, bring_up, rolling

PINNED = {
    "AfterUp": "proxmox_swarm.providers.hook.HookProvider",
    "BeforeJoin": "proxmox_swarm.providers.hook.HookProvider",
    "InSwarm": "proxmox_swarm.providers.hook.HookProvider",
    "Autolock": "proxmox_swarm.providers.autolock.AutolockProvider",
    "CaRotation": "proxmox_swarm.providers.ca_rotation.CaRotationProvider",
    "Claim": "proxmox_swarm.providers.claim.ClaimProvider",
    "Cluster": "proxmox_swarm.providers.cluster.ClusterProvider",
    "ClusterSettings": "proxmox_swarm.providers.cluster_settings.ClusterSettingsProvider",
    "Config": "proxmox_swarm.providers.config.ConfigProvider",
    "External": "proxmox_swarm.providers.external.ExternalProvider",
    "Firewall": "proxmox_swarm.providers.firewall.FirewallProvider",
    "FirewallPeer": "proxmox_swarm.providers.vm_firewall.FirewallPeerProvider",
    "VmFirewall": "proxmox_swarm.providers.vm_firewall.VmFirewallProvider",
    "FirstBoot": "proxmox_swarm.providers.first_boot.FirstBootProvider",
    "Generated": "proxmox_swarm.providers.generated.GeneratedProvider",
    "GlusterServer": "proxmox_swarm.providers.gluster_server.GlusterServerProvider",
    "GlusterVolume": "proxmox_swarm.providers.gluster_volume.GlusterVolumeProvider",
    "Departure": "proxmox_swarm.providers.departure.DepartureProvider",
    "HostClaim": "proxmox_swarm.providers.host_claim.HostClaimProvider",
    "HostState": "proxmox_swarm.providers.host_state.HostStateProvider",
    "Ldap": "proxmox_swarm.providers.ldap.LdapProvider",
    "Member": "proxmox_swarm.providers.member.MemberProvider",
    "Mount": "proxmox_swarm.providers.mount.MountProvider",
    "Network": "proxmox_swarm.providers.network.NetworkProvider",
    "RestoredState": "proxmox_swarm.providers.restored_state.RestoredStateProvider",
    "SavedState": "proxmox_swarm.providers.saved_state.SavedStateProvider",
    "Secret": "proxmox_swarm.providers.secret.SecretProvider",
    "Service": "proxmox_swarm.providers.service.ServiceProvider",
    "Undeclared": "proxmox_swarm.providers.undeclared.UndeclaredProvider",
    "VirtualIp": "proxmox_swarm.providers.virtual_ip.VirtualIpProvider",
    "TokenRotation": "proxmox_swarm.providers.token_rotation.TokenRotationProvider",
    "Images": "proxmox_swarm.providers.images.ImagesProvider",
    "Volumes": "proxmox_swarm.providers.volumes.VolumesProvider",
}
URNS = Path(__file__).with_name("urns_of_prod.txt")


def resources() -> dict[str, type[Resource]]:
    """Return every resource class by name."""
    modules = pkgutil.walk_packages(proxmox_swarm.providers.__path__, "proxmox_swarm.providers.")
    return {
        name: value
        for module in modules
        for name, value in vars(importlib.import_module(module.name)).items()
        if isinstance(value, type)
        and issubclass(value, Resource)
        and not value.__subclasses__()
        and name != "RemoteFeature"  # only a base class
    }


def pickled(kind: str) -> str:
    """Return the pickle of a new provider of this kind."""
    module, _, name = PINNED[kind].rpartition(".")
    return str(serialize_provider(getattr(importlib.import_module(module), name)()))


def globals_in(data: bytes) -> list[str]:
    """Return the dotted names that a pickle refers to. Protocol 4 stores the module and the name as two strings."""
    strings: list[str] = []
    found: list[str] = []
    for opcode, argument, _ in pickletools.genops(data):
        if opcode.name == "SHORT_BINUNICODE":
            strings.append(str(argument))
        elif opcode.name == "STACK_GLOBAL":
            found.append(".".join(strings[-2:]))
    return found


def test_every_resource_kind_is_pinned_with_its_type_token() -> None:
    assert {name: kind._resource_type_name for name, kind in resources().items()} == {
        name: f"dynamic/swarm:{name}" for name in PINNED
    }


def test_a_registered_provider_has_the_same_pickle_as_a_new_provider() -> None:
    """Instances of one kind must be identical. They hold no secrets, so encrypting each would only cost time."""
    for resource in bring_up().resources.values():
        if resource.request.type.startswith(DYNAMIC):
            assert resource.inputs["__provider"] == pickled(resource.kind), resource


@pytest.mark.parametrize("kind", sorted(PINNED))
def test_a_provider_is_pickled_by_reference_to_its_pinned_path(kind: str) -> None:
    data = base64.b64decode(pickled(kind))
    assert globals_in(data) == [PINNED[kind]]
    assert len(data) < 120, "more than a reference: instances must carry nothing"


@pytest.mark.parametrize("kind", sorted(PINNED))
def test_a_pickled_provider_can_be_loaded(kind: str) -> None:
    import dill

    provider = dill.loads(base64.b64decode(pickled(kind)))
    assert isinstance(provider, Provider)
    assert f"{type(provider).__module__}.{type(provider).__qualname__}" == PINNED[kind]
    assert vars(provider) == {}


#: The modules with base classes, which no resource uses directly.
BASE_CLASSES = ("base.provider", "base.rotating", "nodes.host_feature", "workloads.secret_or_config")


def test_every_provider_uses_its_pinned_state_path() -> None:
    """A provider that does not set ``__module__`` would store its folder in the state."""
    resources()
    classes, paths = [Provider], set()
    bases = {f"{state_paths.PACKAGE}.{name}" for name in BASE_CLASSES}
    for found in classes:
        classes.extend(found.__subclasses__())
        if found.__module__.startswith(state_paths.PACKAGE) and found.__module__ not in bases:
            paths.add(f"{found.__module__}.{found.__name__}")
    assert paths == {*PINNED.values(), "proxmox_swarm.providers.remote_feature.RemoteFeatureProvider"}


def test_a_state_path_without_a_module_is_not_found() -> None:
    with pytest.raises(ModuleNotFoundError):
        importlib.import_module("proxmox_swarm.providers.nothing")


def test_each_state_path_maps_to_one_file() -> None:
    files = Path(proxmox_swarm.providers.__file__).parent.glob("*/[a-z]*.py")
    names = [file.name for file in files if file.parent.name in state_paths.FOLDERS]
    assert len(names) == len(set(names)) > 20


PRINT_PICKLES = """
import importlib
from pulumi.dynamic.dynamic import serialize_provider
for path in {paths!r}:
    module, _, name = path.rpartition(".")
    print(serialize_provider(getattr(importlib.import_module(module), name)()))
"""


def test_the_pickle_does_not_depend_on_the_process() -> None:
    """A different pickle would preview as a change of every resource."""
    paths = sorted(PINNED.values())
    expected = [pickled(kind) for kind in sorted(PINNED, key=lambda kind: PINNED[kind])]
    running = [
        subprocess.Popen(
            [sys.executable, "-c", PRINT_PICKLES.format(paths=paths)],
            env={**os.environ, "PYTHONHASHSEED": seed},
            stdout=subprocess.PIPE,
            text=True,
        )
        for seed in ("0", "4294967295")
    ]
    assert [process.communicate(timeout=60)[0].split() for process in running] == [expected] * 2


@pytest.mark.parametrize("graph", [bring_up, rolling])
def test_the_urns_of_the_production_stack_are_unchanged(graph: object) -> None:
    expected = URNS.read_text().splitlines()
    assert graph().urns() == expected  # type: ignore[operator]
