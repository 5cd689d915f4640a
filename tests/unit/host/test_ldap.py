"""LDAP logins: the configuration of SSSD, sshd and sudo, and the remote program that applies it."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import pytest

from proxmox_swarm.host.features import ldap
from proxmox_swarm.host.remote.features import ldap as remote
from proxmox_swarm.host.remote.shared import packages
from tests import golden
from tests.unit.host.fake_host import FakeHost

DIRECTORY = ldap.Directory(
    uris=["ldaps://ldap-1.example.org", "ldaps://ldap-2.example.org:1636"],
    base="dc=example,dc=org",
    login=["admins", "ops"],
    ssh=["publickey"],
    sudo=["admins"],
    bind="cn=reader,dc=example,dc=org",
    password="hidden canary",
)
SSSD = """\
# Managed by proxmox-swarm: change the settings, not this file.
[sssd]
services = nss, pam, ssh
domains = ldap

[nss]
filter_users = root, ansible
filter_groups = root, ansible
default_shell = /bin/bash
allowed_shells = *
shell_fallback = /bin/bash
fallback_homedir = /home/%u

[domain/ldap]
id_provider = ldap
ldap_uri = ldaps://ldap-1.example.org, ldaps://ldap-2.example.org:1636
ldap_id_use_start_tls = false
ldap_tls_reqcert = demand
ldap_tls_cacert = /etc/ssl/certs/ca-certificates.crt
ldap_search_base = dc=example,dc=org
ldap_schema = rfc2307
ldap_default_bind_dn = cn=reader,dc=example,dc=org
ldap_default_authtok = hidden canary
access_provider = simple
simple_allow_groups = admins, ops
cache_credentials = true
ldap_network_timeout = 3
ldap_opt_timeout = 3
ldap_search_timeout = 3
"""
SSHD = """\
# Managed by proxmox-swarm: change the settings, not this file.
Match Group admins,ops
    AuthorizedKeysCommand /usr/bin/sss_ssh_authorizedkeys %u
    AuthorizedKeysCommandUser nobody
    PasswordAuthentication no
Match all
"""


def test_the_sssd_configuration_matches_the_settings() -> None:
    assert ldap.sssd_text(DIRECTORY, "ansible") == SSSD


def test_sssd_supports_an_anonymous_bind_and_starttls() -> None:
    text = ldap.sssd_text(replace(DIRECTORY, bind=None, password=None, start_tls=True, ca="PEM"), "ansible")
    assert "authtok" not in text and "bind" not in text
    assert "use_start_tls = true\n" in text and f"cacert = {ldap.CA}\n" in text and "reqcert = demand\n" in text


def test_ssh_password_authentication_is_off_unless_enabled() -> None:
    assert ldap.sshd_text(DIRECTORY) == SSHD
    text = ldap.sshd_text(replace(DIRECTORY, ssh=["password"]))
    assert "PasswordAuthentication yes\n" in text and "AuthorizedKeysCommand" not in text


def test_the_password_is_in_one_file_that_only_root_reads() -> None:
    with_password = {
        path: mode for path, (text, mode) in ldap.files(DIRECTORY, "ansible").items() if "canary" in (text or "")
    }
    assert with_password == {"/etc/sssd/sssd.conf": 0o600}
    assert "canary" not in repr(DIRECTORY)


NSSWITCH = """\
# /etc/nsswitch.conf
passwd:         files systemd
group:          sss files systemd  # by hand
shadow:         files systemd sss
hosts:          files dns
"""


def test_local_accounts_come_first_in_nsswitch() -> None:
    fixed = remote.with_sss(NSSWITCH)
    assert not remote.sss_is_last(NSSWITCH) and remote.sss_is_last(fixed)
    assert [line.split() for line in fixed.splitlines()[1:]] == [
        ["passwd:", "files", "systemd", "sss"],
        ["group:", "files", "systemd", "sss"],
        ["shadow:", "files", "systemd", "sss"],
        ["hosts:", "files", "dns"],
    ]
    assert remote.with_sss(fixed) == fixed


@pytest.fixture
def node(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> FakeHost:
    fake = FakeHost(tmp_path, monkeypatch)
    fake.programs["systemctl is-active"] = "active"
    fake.patch(remote, CONFIG=tmp_path / "sssd.conf", NSSWITCH=tmp_path / "nsswitch.conf", PROFILES=tmp_path)
    fake.patch(remote, INSTALLED=tmp_path / "packages", STATE=tmp_path / "sss")
    fake.patch(remote, GROUP_TIMEOUT=0, pam_uses_sssd=lambda: True)
    fake.patch(packages, release=lambda: {"ID": "debian"})
    remote.NSSWITCH.write_text(remote.with_sss(NSSWITCH))
    return fake


def apply_args(text: str) -> dict[str, object]:
    return {"action": "apply", "files": {str(remote.CONFIG): [text, 0o600]}, "groups": ["admins"]}


def test_sssd_is_not_restarted_without_a_change(node: FakeHost) -> None:
    assert remote.main(apply_args(SSSD)) == []
    assert "systemctl enable --now sssd.service" in node.commands
    node.commands.clear()
    assert remote.main(apply_args(SSSD)) == []
    assert node.commands == ["systemctl is-active sssd.service"]


def test_a_world_readable_sssd_conf_is_detected_and_fixed(node: FakeHost) -> None:
    remote.main(apply_args(SSSD))
    remote.CONFIG.chmod(0o644)
    assert remote.main({**apply_args(SSSD), "action": "check"}) == [str(remote.CONFIG)]
    remote.main(apply_args(SSSD))
    assert remote.CONFIG.stat().st_mode & 0o777 == 0o600


def test_the_configuration_is_rolled_back_if_sssd_finds_no_group(node: FakeHost) -> None:
    remote.main(apply_args(SSSD))
    node.programs["getent"] = (2, "", "")
    with golden.raises(SystemExit, "SSSD", "admins"):
        remote.main(apply_args(SSSD.replace("dc=org", "dc=com")))
    assert remote.CONFIG.read_text() == SSSD and remote.CONFIG.stat().st_mode & 0o777 == 0o600


def test_the_credential_cache_is_cleared_only_when_the_directory_changes(node: FakeHost) -> None:
    remote.main(apply_args(SSSD))
    cache = remote.STATE / "db" / "cache_ldap.ldb"
    cache.parent.mkdir(parents=True)
    cache.touch()
    remote.main(apply_args(SSSD.replace("admins, ops", "admins")))
    assert cache.exists(), "the directory may be offline at the next login"
    remote.main(apply_args(SSSD.replace("dc=example,dc=org", "dc=example,dc=com")))
    assert not cache.exists()


def test_an_unmanaged_sssd_is_not_changed(node: FakeHost) -> None:
    remote.CONFIG.write_text("[sssd]\n")
    with golden.raises(SystemExit):
        remote.main({"action": "install", "files": {}, "timeout": 1})
    remote.main({"action": "remove", "files": {str(remote.CONFIG): [None, 0]}, "timeout": 1})
    assert remote.CONFIG.read_text() == "[sssd]\n" and node.commands == []


def test_remove_purges_the_installed_packages(node: FakeHost) -> None:
    remote.main(apply_args(SSSD))
    remote.INSTALLED.write_text("sssd-ldap\nsssd-common\n")
    remote.main({"action": "remove", "files": {str(remote.CONFIG): [None, 0]}, "timeout": 1})
    assert node.commands[-1] == "dpkg --purge sssd-ldap sssd-common"
    assert not remote.CONFIG.exists() and not remote.INSTALLED.exists()
