"""`update` upgrades a node's system packages and reboots it if required, but does not upgrade the engine."""

from __future__ import annotations

from datetime import UTC, datetime, timedelta

from tests.lab.project import ADDRESS, Project

MANAGER, WORKER = NODES = ("docker-app-1", "swarmpit-mgmt")
#: A local repository with a newer engine, and an update of an installed package that requires a reboot.
CREATE_REPOSITORY = """
mkdir -p /srv/offered; cd /srv/offered
package() {
  mkdir -p tree/DEBIAN
  printf "%s\\n" "Package: $1" "Version: $2" "Architecture: all" "Maintainer: a <a@example.org>" "Description: a" \\
    > tree/DEBIAN/control
  printf "#!/bin/sh\\ntouch /run/reboot-required\\n" > tree/DEBIAN/postinst
  chmod 755 tree/DEBIAN/postinst
  dpkg-deb --build --root-owner-group tree "$1.deb" > /dev/null
  rm -r tree
}
package tiny 1.0; dpkg --install tiny.deb > /dev/null; rm /run/reboot-required
package tiny 2.0; package docker.io 99.0
for file in *.deb; do
  dpkg-deb --field "$file"
  echo "Filename: ./$file"; echo "Size: $(stat -c %s "$file")"; echo "SHA256: $(sha256sum "$file" | cut -d" " -f1)"; echo
done > Packages
rm -f /etc/apt/sources.list /etc/apt/sources.list.d/*
echo "deb [trusted=yes] file:/srv/offered ./" > /etc/apt/sources.list
"""


def test_packages_are_updated_and_the_node_is_rebooted(swarm: Project) -> None:
    versions = 'dpkg-query --show --showformat "\\${Version} " docker.io tiny'
    started = 'cut -d" " -f22 /proc/1/stat'
    address = ADDRESS[WORKER]
    swarm.ssh(address, CREATE_REPOSITORY)
    engine, tiny = swarm.ssh(address, versions).split()
    before = swarm.ssh(address, started)

    output = swarm.exec("proxmox-swarm", "update", WORKER, "--dry-run").stdout
    assert output == f"{WORKER}: would update tiny 2.0\n"
    swarm.declare(os={"updateWindow": f"{datetime.now(UTC) + timedelta(days=3):%a} 02:00-05:00 UTC"})
    assert "is closed" in swarm.exec("proxmox-swarm", "update").stdout
    assert swarm.ssh(address, versions).split() == [engine, tiny]

    output = swarm.exec("proxmox-swarm", "update", WORKER, "--now").stdout
    assert output == f"{WORKER}: updated tiny 2.0; needs a reboot\n{WORKER}: rebooted, ready\n"
    assert swarm.ssh(address, versions).split() == [engine, "2.0"]
    assert swarm.ssh(address, started) != before
    assert [row[1:3] for row in swarm.summary()] == [("Ready", "Active")] * 2
    swarm.declare(os={"updateWindow": "00:00-00:00"})
    assert swarm.exec("proxmox-swarm", "update", WORKER).stdout == f"{WORKER}: up to date\n"
