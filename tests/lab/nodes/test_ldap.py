"""LDAP logins: one node runs OpenLDAP with TLS, and SSSD on both nodes queries it."""

from __future__ import annotations

import re
import time
from collections.abc import Iterator
from typing import Any

import pytest
import yaml

from tests.lab import debian
from tests.lab.project import ADDRESS, Project
from tests.lab.support import applied_steps

pytestmark = pytest.mark.long

MANAGER, WORKER = NODES = ("docker-app-1", "swarmpit-mgmt")
#: The bind password, which must not leak, and the users' password.
CANARY, PASSWORD = "hidden-canary-7", "alice knows"
SERVER = f"ldaps://{WORKER}.lab"
BASE = "dc=example,dc=org"
LDAP: dict[str, Any] = {
    "uris": [SERVER],
    "ca": "ldap-ca.pem",
    "base": BASE,
    "bind": f"cn=reader,{BASE}",
    "password": "ldap_reader",
    "login": ["admins"],
    "sudo": ["admins"],
    "ssh": ["publickey"],
}
#: Debian's slapd with a test certificate. It refuses unencrypted access.
INSTALL_SLAPD = f"""
set -e
export DEBIAN_FRONTEND=noninteractive
apt-get -q update > /dev/null
apt-get -q -y install --no-install-recommends slapd > /dev/null
systemctl disable --now slapd
mkdir -p /srv/ldap/db; cd /srv/ldap
new="-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 30"
openssl req -x509 $new -keyout ca.key -out ca.pem -subj "/CN=Authority of the directory" 2> /dev/null
openssl req -x509 $new -CA ca.pem -CAkey ca.key -keyout key.pem -out cert.pem -subj /CN=directory \\
  -addext subjectAltName=DNS:{WORKER}.lab -addext basicConstraints=critical,CA:FALSE 2> /dev/null
cat > slapd.conf <<END
include /etc/ldap/schema/core.schema
include /etc/ldap/schema/cosine.schema
include /etc/ldap/schema/nis.schema
include /etc/ldap/schema/inetorgperson.schema
attributetype ( 1.3.6.1.4.1.24552.500.1.1.1.13 NAME 'sshPublicKey'
  EQUALITY octetStringMatch SYNTAX 1.3.6.1.4.1.1466.115.121.1.40 )
objectclass ( 1.3.6.1.4.1.24552.500.1.1.2.0 NAME 'ldapPublicKey' SUP top AUXILIARY MAY ( sshPublicKey $ uid ) )
TLSCertificateFile /srv/ldap/cert.pem
TLSCertificateKeyFile /srv/ldap/key.pem
security ssf=128
modulepath /usr/lib/ldap
moduleload back_mdb
database mdb
suffix "{BASE}"
directory /srv/ldap/db
access to attrs=userPassword by anonymous auth by * none
access to * by dn.exact="cn=reader,{BASE}" read by anonymous auth by * none
END
sed "s/^ *//" > people.ldif <<END
{{people}}
END
slapadd -f slapd.conf -l people.ldif
systemd-run --quiet --unit=directory slapd -d 0 -f /srv/ldap/slapd.conf -h "ldaps:/// ldap:///"
"""


def users_ldif(key: str) -> str:
    """Return the directory entries. alice is in the group admins, and bob is not."""

    def person(name: str, number: int) -> str:
        return f"""
            dn: uid={name},{BASE}
            objectClass: inetOrgPerson
            objectClass: posixAccount
            objectClass: ldapPublicKey
            cn: {name}
            sn: {name}
            uid: {name}
            uidNumber: {number}
            gidNumber: 5000
            homeDirectory: /home/{name}
            loginShell: /bin/zsh
            userPassword: {PASSWORD}
            sshPublicKey: {key}
        """

    return f"""
            dn: {BASE}
            objectClass: dcObject
            objectClass: organization
            dc: example
            o: example

            dn: cn=reader,{BASE}
            objectClass: organizationalRole
            objectClass: simpleSecurityObject
            cn: reader
            userPassword: {CANARY}
        {person("alice", 5001)}{person("bob", 5002)}
            dn: cn=people,{BASE}
            objectClass: posixGroup
            cn: people
            gidNumber: 5000

            dn: cn=admins,{BASE}
            objectClass: posixGroup
            cn: admins
            gidNumber: 5100
            memberUid: alice
    """.strip()


@pytest.fixture(scope="module")
def repository(swarm: Project, tmp_path_factory: pytest.TempPathFactory) -> Iterator[None]:
    names = ("sssd-ldap", "libnss-sss", "libpam-sss", "slapd", "psmisc")
    with debian.serve_packages(swarm, tmp_path_factory.mktemp("packages"), *names):
        yield


def declare(swarm: Project, ldap: dict[str, Any] | None, password: str = CANARY) -> None:
    """Write the settings as a user would, with the password encrypted by the Pulumi CLI."""
    swarm.declare(os={"aptCache": None}, **({"access": {"ldap": ldap}} if ldap else {}))
    if ldap:
        secret = ("--secret", "--path", "swarm:secrets.ldap_reader", password)
        swarm.pulumi("config", "set", "--stack", "lab", *secret)


@pytest.fixture(scope="module")
def directory(swarm: Project, repository: None) -> Project:
    """A swarm with a running LDAP server that is not yet in the settings."""
    declare(swarm, None)
    swarm.make("up")
    key = yaml.safe_load((swarm.folder / "settings.yaml").read_text())["access"]["keys"][0]
    swarm.ssh(ADDRESS[WORKER], INSTALL_SLAPD.replace("{people}", users_ldif(key)))
    (swarm.project / "ldap-ca.pem").write_text(swarm.ssh(ADDRESS[WORKER], "cat /srv/ldap/ca.pem"))
    return swarm


def login(swarm: Project, user: str, command: str, address: str = ADDRESS[MANAGER]) -> str:
    """Run a command over SSH as a user. Return its output, or "" if the login is refused."""
    return swarm.exec("ssh", "-o", "BatchMode=yes", f"{user}@{address}", command, check=False).stdout


def test_invalid_ldap_settings_are_reported_before_sssd_is_installed(directory: Project) -> None:
    def refused(password: str = CANARY, **wrong: Any) -> str:
        declare(directory, {key: value for key, value in {**LDAP, **wrong}.items() if value}, password)
        output = directory.refused()
        assert NODES[0] in output or NODES[1] in output
        assert re.search(r"`[^`]*\bup\b[^`]*` again", output)
        assert CANARY not in output and "canary" not in output
        return output

    assert "wrong name or password" in refused("another-canary")
    assert "no such entry" in refused(base="dc=example,dc=com")
    assert "certificate" in (output := refused(ca=None)) and "Set access.ldap.ca" in output
    assert "Connection refused" in refused(uris=[f"{SERVER}:637"])
    assert "no group wheel" in refused(login=["wheel"], sudo=[])
    assert "schema to rfc2307," in refused(schema="rfc2307bis")
    for name in NODES:
        assert directory.ssh(ADDRESS[name], "ls -d /etc/sssd 2> /dev/null; true") == "", "not even installed"


def test_ldap_users_get_login_and_sudo_rights_from_their_groups(directory: Project) -> None:
    engines = {name: directory.ssh(ADDRESS[name], "systemctl show -P MainPID docker") for name in NODES}
    declare(directory, LDAP)
    directory.make("up")
    assert directory.steps() == {}
    for name, address in ADDRESS.items():
        if name in NODES:
            assert directory.ssh(address, "getent passwd alice").startswith("alice:*:5001:5000:alice:/home/alice:")
            assert directory.ssh(address, "systemctl show -P MainPID docker") == engines[name], "no engine restarts"
            assert login(directory, "alice", "id -un; id -Gn; pwd", address).split("\n")[:3] == [
                "alice",
                "people admins",
                "/home/alice",
            ]
            assert directory.ssh(address, "systemctl --failed --plain --no-legend | grep sss || true") == ""
    sudo_rules = login(directory, "alice", f"echo {PASSWORD} | sudo -S -l")
    assert "(ALL : ALL) ALL" in sudo_rules
    assert login(directory, "bob", "id") == "", "the user is in no allowed group"
    assert login(directory, "ansible", "sudo -n id -un") == "root\n"


def test_the_bind_password_is_stored_in_plaintext_only_by_sssd(directory: Project) -> None:
    # sudo logs the command, so the pattern must not match itself.
    search = f"grep -rl --exclude-dir=docker [{CANARY[0]}]{CANARY[1:]} /etc /home /root /run /tmp /var; true"
    matches = directory.ssh(ADDRESS[MANAGER], search).split()
    # The second is SSSD's own copy of the first.
    assert sorted(matches) == ["/etc/sssd/sssd.conf", "/var/lib/sss/db/config.ldb"]
    assert directory.ssh(ADDRESS[MANAGER], f"stat -c %a:%U {' '.join(matches)}") == "600:root\n" * 2
    directory.refresh()
    files = [path for path in (directory.folder / "state").rglob("*") if path.is_file()]
    assert files and [path for path in files if CANARY in path.read_text(errors="replace")] == []


def test_switching_to_starttls_and_ssh_passwords_is_an_in_place_update(directory: Project) -> None:
    """Directory users switch from keys to passwords. The local admin still uses a key."""

    def auth_methods(user: str) -> str:
        ssh = ("ssh", "-o", "PreferredAuthentications=none", f"{user}@{ADDRESS[MANAGER]}")
        return directory.exec(*ssh, check=False).stderr.strip().rpartition(" ")[2]

    assert auth_methods("alice") == "(publickey)."
    declare(directory, {**LDAP, "uris": [SERVER.replace("ldaps", "ldap")], "startTls": True, "ssh": ["password"]})
    assert applied_steps(directory.up().stdout) == {f"Ldap {name}": "update" for name in NODES}
    assert (auth_methods("alice"), auth_methods("ansible")) == ("(publickey,password).", "(publickey).")
    assert login(directory, "alice", "id") == "", "the user's key is no longer looked up in LDAP"
    askpass = directory.folder / "ask"
    askpass.write_text(f"#!/bin/sh\necho {PASSWORD}\n")
    askpass.chmod(0o700)
    by_password = f"SSH_ASKPASS={askpass} SSH_ASKPASS_REQUIRE=force ssh alice@{ADDRESS[MANAGER]} id -un"
    assert directory.exec("sh", "-c", by_password).stdout == "alice\n"
    declare(directory, LDAP)
    directory.make("up")
    assert login(directory, "alice", "id -un") == "alice\n"


def test_manual_changes_are_detected_and_reverted(directory: Project) -> None:
    assert directory.steps() == {}, "a refresh alone changes nothing"
    manual_edits = (
        "sed -i 's/^simple_allow.*//' /etc/sssd/sssd.conf; sed -i 's/^passwd:.*/passwd: sss files/' /etc/nsswitch.conf"
    )
    directory.ssh(ADDRESS[MANAGER], f"{manual_edits}; pam-auth-update --disable proxmox-swarm-home")
    directory.ssh(ADDRESS[WORKER], "systemctl stop sssd; rm /etc/ssh/sshd_config.d/50-proxmox-swarm-ldap.conf")
    directory.refresh()
    assert directory.steps() == {f"Ldap {name}": "update" for name in NODES}
    directory.make("up")
    assert directory.steps() == {}
    for name in NODES:
        assert login(directory, "alice", "id -un", ADDRESS[name]) == "alice\n"
        assert login(directory, "bob", "id -un", ADDRESS[name]) == ""
        assert directory.ssh(ADDRESS[name], "grep ^passwd: /etc/nsswitch.conf").split()[-1] == "sss"


@pytest.mark.parametrize("signal", ["STOP", "KILL"])
def test_an_ldap_outage_does_not_delay_the_local_admin(directory: Project, signal: str) -> None:
    """The server first accepts connections without responding, and is then killed. SSSD has cached only alice."""
    address = ADDRESS[MANAGER]
    assert login(directory, "alice", f"echo {PASSWORD} | sudo -S id -un") == "root\n"
    directory.ssh(ADDRESS[WORKER], f"systemctl kill --signal={signal} directory")
    try:
        directory.ssh(address, "systemctl reset-failed sssd; systemctl restart sssd")  # systemd limits starts
        start_time = time.monotonic()
        assert (
            login(directory, "ansible", "sudo -n id -un; sudo -n -l > /dev/null; getent group docker > /dev/null")
            == "root\n"
        )
        assert time.monotonic() - start_time < 3
        assert login(directory, "alice", f"echo {PASSWORD} | sudo -S id -un") == "root\n", "SSSD has cached the user"
        start_time = time.monotonic()
        assert login(directory, "nobody-at-all", "id") == ""
        assert time.monotonic() - start_time < 15
    finally:
        if signal == "STOP":
            directory.ssh(ADDRESS[WORKER], "systemctl kill --signal=CONT directory")


def test_removing_the_setting_removes_sssd_and_ldap_logins(directory: Project) -> None:
    """The LDAP server is down by now, which must not prevent the removal of its users."""
    declare(directory, None)
    directory.make("up")
    assert directory.steps() == {}
    for name in NODES:
        address = ADDRESS[name]
        assert (
            directory.ssh(address, "getent passwd alice; true") == "" and login(directory, "alice", "id", address) == ""
        )
        left = "ls -d /etc/sssd /var/lib/sss /etc/sudoers.d/*swarm* /etc/ssh/sshd_config.d/*swarm* 2> /dev/null; true"
        assert directory.ssh(address, left) == ""
        assert "sss" not in directory.ssh(address, "cat /etc/nsswitch.conf /etc/pam.d/common-*")
        assert directory.ssh(address, "dpkg -l | grep -c sss; ls /home/alice -d") == "0\n/home/alice\n"
        assert login(directory, "ansible", "sudo -n id -un", address) == "root\n"
