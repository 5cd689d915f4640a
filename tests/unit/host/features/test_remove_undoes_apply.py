"""After apply and remove, each host feature leaves a node's files, units, packages and rules as they were."""

from __future__ import annotations

import importlib
import json
import shutil
from pathlib import Path

import pytest

from proxmox_swarm.host import script
from proxmox_swarm.host.features import firewall, glusterfs, ldap, mount, virtual_ip
from proxmox_swarm.host.remote.shared import commands, engine, packages, undo
from proxmox_swarm.host.ssh.connection import Connection
from proxmox_swarm.host.target import Target
from tests.unit.host.fake_host import FakeHost, operands

ADDRESS = "10.0.4.30"
SSH = Connection(Target("app-1", ADDRESS, "ops", "ssh-ed25519 AAAA"))
PROGRAMS = {"keepalived": "keepalived", "mount.nfs": "nfs-common", "mount.ceph": "ceph-common"}
PROGRAMS |= {"glusterd": "glusterfs-server"}
NSSWITCH = "passwd: files systemd  # ours\ngroup: files systemd\nshadow: files\n"


class DebianHost(FakeHost):
    """A Debian node in a folder. It answers the commands of the real remote programs."""

    def __init__(self, root, monkeypatch):
        super().__init__(root, monkeypatch)
        self.units, self.packages, self.rules = root / "etc/systemd/system", {"libc6"}, {}
        self.set_address("eth0", ADDRESS)
        folders = "etc/systemd/system etc/sudoers.d etc/pam.d usr/local/lib usr/share/pam-configs"
        for folder in f"{folders} var/lib run mnt proc/self/ns".split():
            (root / folder).mkdir(parents=True)
        (root / "proc/self/ns/mnt").symlink_to("mnt:[1]")
        (root / "proc/self/mountinfo").touch()
        (root / "etc/nsswitch.conf").write_text(NSSWITCH)

    def snapshot(self):
        paths = [path for path in self.root.rglob("*") if path.relative_to(self.root).parts[0] != "data"]
        files = {str(path): (path.lstat().st_mode, path.is_file() and path.read_text()) for path in paths}
        files.pop(f"{self.root}/run/proxmox-swarm-mount.lock", None)
        return files, set(self.packages), set(self.enabled), set(self.active), dict(self.rules)

    def respond(self, program, *words):
        names, out = operands(words), ""
        if program == "systemd-escape":
            out = f"{Path(names[0]).name}.{words[1].rpartition('=')[2]}"
        elif program == "apt-get" and names[0] == "install":
            new = {*names[1:], f"lib{names[1]}", names[1].replace("-server", "-client")} - self.packages
            out = "".join(f"Inst {name} (1 Debian)\n" for name in new)
            self.packages |= set() if "--simulate" in words else new
        elif program == "dpkg":
            self.packages -= {*names}
        elif program == "pam-auth-update":
            for name in ("auth", "account", "session"):
                file = self.root / f"etc/pam.d/common-{name}"
                file.write_text("pam_sss.so pam_mkhomedir.so\n") if "--enable" in words else file.unlink()
        elif program == "firewall":
            self.rules = {file.name: file.read_text() for file in Path(words[0]).glob("*")}
        return out or super().respond(program, *words)

    def systemctl(self, *words):
        verb, *units = operands(words)
        if verb == "enable" and units[0].endswith(".automount"):
            for folder in ("docker.service.requires", "remote-fs.target.wants"):
                (self.units / folder).mkdir(exist_ok=True)
                (self.units / folder / units[0]).symlink_to(self.units / units[0])
            Path((self.units / units[0]).read_text().split("Where=")[1].split()[0]).mkdir(parents=True, exist_ok=True)
            return ""
        return super().systemctl(*words)

    def which(self, program, path=None):
        return program if PROGRAMS.get(program) in self.packages else None


@pytest.fixture
def node(tmp_path, monkeypatch):
    fake = DebianHost(tmp_path, monkeypatch)
    remote = "proxmox_swarm.host.remote."
    names = ("firewall", "gluster_server", "ldap", "mount", "route_wait", "virtual_ip")
    for module in (undo, *(importlib.import_module(f"{remote}features.{name}") for name in names)):
        for name, value in vars(module).items():
            if isinstance(value, Path):
                monkeypatch.setattr(module, name, tmp_path / value.relative_to("/"))
    for module in (glusterfs, ldap, mount):
        for name, value in vars(module).items():
            if name.isupper() and isinstance(value, str) and value.startswith("/"):
                monkeypatch.setattr(module, name, f"{tmp_path}{value}")

    def run_script(_, name, args, **__):
        return importlib.import_module(remote + name.replace("/", ".")).main(json.loads(json.dumps(args)))

    monkeypatch.setattr(script, "run_script", run_script)
    monkeypatch.setattr(ldap, "run_script", lambda *_, **__: {"away": []})
    monkeypatch.setattr(firewall, "verify_login", lambda *_: None)
    monkeypatch.setattr(engine, "request", lambda path: {"DockerRootDir": "/var/lib/docker"})
    monkeypatch.setattr(shutil, "which", fake.which)
    monkeypatch.setattr(packages, "release", lambda: {"ID": "debian"})
    monkeypatch.setattr(undo, "RECORD", tmp_path / "var/lib/proxmox-swarm/features.json")
    monkeypatch.setattr(undo, "run", commands.run)
    return fake


def features(root):
    """Return the apply and remove functions of each feature."""
    texts = (virtual_ip.configuration(ADDRESS, [ADDRESS], "10.0.4.20", 24), virtual_ip.health_check(ADDRESS, 443))
    directory = ldap.Directory(["ldaps://dir"], "dc=org", ["ops"], ["publickey"], sudo=["ops"], ca="CA\n")
    server = glusterfs.Server("app-1", f"{root}/data", {"app-1": ADDRESS}, {"shared": f"{root}/data/shared/brick"})

    def mounted(*fields):
        spec = mount.Mount("nas:/x", f"{root}/mnt/nas/{fields[0]}", *fields[1:])
        return lambda: mount.apply(SSH, spec, install_timeout=1), lambda: mount.remove(SSH, spec.path)

    def route_wait(action):
        return lambda: script.run_feature(SSH, "route_wait", action, {"seconds": 1}, what=action, timeout=1)

    return {
        "route_wait": (route_wait("apply"), route_wait("remove")),
        "firewall": (lambda: firewall.apply(SSH, {"iptables": "*mangle\n"}), lambda: firewall.remove(SSH)),
        "glusterfs": (lambda: glusterfs.apply(SSH, server, install_timeout=1), lambda: glusterfs.remove(SSH, server)),
        "nfs": mounted("media", "nfs"),
        "nfs4": mounted("photos", "nfs4"),
        "ceph": mounted("fs", "ceph", "", "swarm", "key"),
        "virtual_ip": (lambda: virtual_ip.apply(SSH, texts, install_timeout=1), lambda: virtual_ip.remove(SSH)),
        "ldap": (lambda: ldap.apply(SSH, directory, install_timeout=1), lambda: ldap.remove(SSH)),
    }


@pytest.mark.parametrize("name", features(""))
def test_remove_undoes_apply(node, name):
    apply, remove = features(node.root)[name]
    before = node.snapshot()
    apply()
    assert node.snapshot() != before
    remove()
    assert node.snapshot() == before
    remove()
    assert node.snapshot() == before


@pytest.mark.parametrize(
    ("name", "unit"),
    [
        ("ldap", "sssd.service"),
        ("virtual_ip", "keepalived.service"),
        ("glusterfs", "glusterd.service"),
        ("nfs", "media.mount"),
    ],
)
def test_a_unit_that_has_hit_the_start_limit_is_started(node, name, unit):
    node.limited.add(unit)
    features(node.root)[name][0]()
    assert unit in node.active


@pytest.mark.parametrize("order", [list, reversed])
def test_features_share_folders_and_packages_in_any_order(node, order):
    before, all_features = node.snapshot(), list(features(node.root).values())
    for apply, _ in all_features:
        apply()
    for _, remove in order(all_features):
        remove()
        assert ("nfs-common" in node.packages) == any((node.units / f"{n}.mount").exists() for n in ("media", "photos"))
    assert node.snapshot() == before


@pytest.mark.parametrize("name", ["glusterfs", "nfs", "virtual_ip"])
def test_remove_keeps_preexisting_packages_units_and_files(node, name):
    node.packages |= {*PROGRAMS.values()}
    node.enabled |= {"keepalived.service", "glusterd.service"}
    node.active |= {"glusterd.service"}
    (node.root / "mnt/nas/media").mkdir(parents=True)
    (node.root / "etc/keepalived").mkdir()
    (node.root / "etc/keepalived/keepalived.conf").touch(0o644)
    apply, remove = features(node.root)[name]
    before = node.snapshot()
    apply()
    remove()
    assert node.snapshot() == before


@pytest.mark.parametrize(
    ("name", "package", "file", "text"),
    [
        ("nfs", "nfs-common", "etc/fstab", "nas:/backup /backup nfs4 defaults 0 0\n"),
        ("nfs", "nfs-common", "etc/systemd/system/backup.mount", "[Mount]\nWhere=/backup\nType=nfs\n"),
        ("glusterfs", "glusterfs-client", "etc/fstab", "nas:/backup /backup glusterfs defaults 0 0\n"),
        ("glusterfs", "glusterfs-client", "proc/self/mountinfo", "9 1 0:5 / /backup rw - fuse.glusterfs nas:/b rw\n"),
        ("ceph", "ceph-common", "etc/ceph/ceph.client.admin.keyring", "key\n"),
    ],
)
def test_remove_keeps_a_client_package_that_the_user_needs(node, name, package, file, text):
    apply, remove = features(node.root)[name]
    apply()
    (node.root / file).write_text(text)
    remove()
    assert package in node.packages


def test_a_client_that_fstab_needs_stays_if_the_units_are_already_gone(node):
    apply, remove = features(node.root)["nfs"]
    apply()
    (node.root / "etc/fstab").write_text("nas:/backup /backup nfs4 defaults 0 0\n")
    for unit in node.units.glob("media.*"):
        unit.unlink()
    remove()
    assert "nfs-common" in node.packages


@pytest.mark.parametrize("name", features(""))
def test_a_feature_from_an_earlier_release_is_removed_without_a_record(node, name):
    apply, remove = features(node.root)[name]
    files = {path for path in node.root.rglob("*") if path.is_file()}
    apply()
    undo.RECORD.unlink()
    remove()
    remaining = {path for path in node.root.rglob("*") if path.is_file()} - files
    assert [path for path in remaining if path.relative_to(node.root).parts[0] not in ("data", "run")] == []
    assert (node.enabled, node.active, node.rules) == (set(), set(), {})
