"""The install programs for the RHEL family, with the real dnf and rpm (Debian's builds) and stub packages.

No such system boots here: systemd, the kernel and the engine are stand-ins, and there is no SELinux.
"""

from __future__ import annotations

import json
import subprocess
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest

from proxmox_swarm.host.features.mount import PROGRAMS
from proxmox_swarm.host.remote.docker_install import UNFINISHED
from proxmox_swarm.host.script import definitions
from proxmox_swarm.lab.image import build

pytestmark = [pytest.mark.long, pytest.mark.scenario]

#: Runs in new namespaces with the repositories on loopback; with $3, on an in-memory overlay.
INSIDE = """
cd "$1"; ip link set lo up
if [ "$3" ]; then
  mkdir -p ../over; mount -t tmpfs tmpfs ../over; cd ../over; mkdir up work root
  mount -t overlay overlay -o "lowerdir=$1,upperdir=up,workdir=work" root; cd root
fi
mount -t proc proc proc
chroot . bash -ec "$2"
"""
PRELUDE = """
python3 -m http.server --bind 127.0.0.1 --directory /srv 80 >/dev/null 2>&1 & mirror=$!
until (: </dev/tcp/127.0.0.1/80) 2>/dev/null; do sleep 0.1; done
call() { { cat "/$1.py"; echo; echo "import json, platform"; echo "$2"; } | python3 -I -S - 2>&1; }
docker() {
  call docker_install "
is_responding = lambda: True
platform.release = lambda: '5.14.0-${KERNEL:-9}.el9.' + platform.machine()
url = 'http://127.0.0.1/docker/{distribution}'
key = '$(gpg --with-colons --show-keys /srv/docker/rhel/gpg | grep ^fpr | cut -d: -f10)'
source = dict(repository=url, key_url=url + '/gpg', fingerprints={'rpm': key})
found = main(dict(source, step='$1', version='$2', fetched='$3', timeout=120))
if '$1' == 'look': print(json.dumps(found))"
}
update() { call system_update "print(json.dumps(main(dict(install=$1, security=$2, timeout=120))))"; }
show() { rpm -qa --qf '%{name}-%{version}-%{release}\\n' "${1:-docker*}" | sort | xargs; }
"""
ENGINE = "docker-ce-{0}-1.el9 docker-ce-cli-{0}-1.el9"


def inside(root: Path, script: str, *, copy: bool) -> list[str]:
    shell = ["sh", "-ec", INSIDE, "sh", str(root), script, "yes" if copy else ""]
    done = subprocess.run(
        [*build.ISOLATED, "unshare", "--net", *shell],
        capture_output=True,
        text=True,
        timeout=600,
        env={"PATH": "/usr/local/bin:/usr/sbin:/usr/bin", "HOME": "/root"},
    )
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout.splitlines()


@pytest.fixture(scope="module")
def root() -> Iterator[Path]:
    with tempfile.TemporaryDirectory(prefix="proxmox-swarm-packages-", dir="/var/tmp") as folder:
        tree = Path(folder) / "root"
        build.bootstrap(tree, ("dnf", "rpm", "createrepo-c", "gpg", "gpg-agent"), (), print)
        inside(tree, Path(__file__).with_name("rpm_packages.sh").read_text(), copy=False)
        for name in ("docker_install", "system_update", "features/virtual_ip"):
            (tree / f"{Path(name).name}.py").write_text(definitions(name))
        yield tree


def on_node(root: Path, script: str) -> list[str]:
    """The lines that a script writes on a new node."""
    return inside(root, PRELUDE + script, copy=True)


def test_the_declared_version_is_installed_enabled_and_held(root: Path) -> None:
    output = on_node(root, "docker install 29.8.3; dnf -y upgrade >&2; show; show tzdata; cat /systemctl.log")
    assert output[:2] == [ENGINE.format("29.8.3"), "tzdata-2-1.el9"]
    assert {"enable docker.service", "restart docker.service"} <= set(output)


def test_a_fetched_upgrade_installs_without_a_mirror_even_with_expired_metadata(root: Path) -> None:
    inspected, *engines = on_node(
        root,
        "echo metadata_expire=1 >>/etc/yum.repos.d/base.repo; docker install 28.5.2; docker look 29.8.3; "
        "docker fetch 29.8.3; show; kill $mirror; sleep 2; docker install 29.8.3 fetched; show",
    )
    assert json.loads(inspected) == {
        "version": "28.5.2",
        "package": ["docker-ce", "28.5.2-1.el9"],
        "complete": True,
        "offered": ["29.8.20", "29.8.3", "28.5.2", "27.0.0"],
    }
    assert engines == [ENGINE.format("28.5.2"), ENGINE.format("29.8.3")]


def test_only_the_requested_version_remains_after_an_interrupted_upgrade(root: Path) -> None:
    both = f"rpm --install --force $(find /srv -name 'docker-ce-28*'); touch {UNFINISHED}"
    output = on_node(root, f"docker install; show; {both}; docker install 29.8.3; show")
    assert output == [ENGINE.format("29.8.20"), ENGINE.format("29.8.3")]


@pytest.mark.parametrize(
    ("script", "reason"),
    [
        ("docker install 29.8.2", "no docker-ce 29.8.2 for almalinux 9.6 in Docker's repository; available: 29.8.20,"),
        ("docker install 27.0.0", "GPG check FAILED"),
        ("touch /no-modules; KERNEL=8 docker install", "no repository has kernel-modules-extra-5.14.0-8.el9"),
        ("update False False; kill $mirror; update True False", "dnf makecache failed: Error: Failed to download"),
    ],
)
def test_an_unavailable_or_unsigned_package_is_reported_and_nothing_is_installed(
    root: Path, script: str, reason: str
) -> None:
    *_, last, installed = on_node(root, f"{script} || show")
    assert reason in last and not installed


def test_missing_modules_are_installed_for_the_running_kernel_and_updated_with_it(root: Path) -> None:
    output = on_node(root, "touch /no-modules; docker install; show 'kernel*'; update True False >&2; show 'kernel-m*'")
    assert output == [
        "kernel-core-5.14.0-9.el9 kernel-modules-extra-5.14.0-9.el9",
        "kernel-modules-extra-5.14.0-10.el9 kernel-modules-extra-5.14.0-9.el9",
    ]


def test_updates_skip_an_unheld_engine_and_a_new_kernel_requires_a_reboot(root: Path) -> None:
    *output, engine = on_node(
        root,
        "docker install 28.5.2; sed -i /^exclude/d /etc/dnf/dnf.conf; "
        "update False False; update True True; update True False; update False False; show",
    )
    security = {"openssl": ["1-1.el9", "3-1.el9"]}
    others = {"kernel-core": ["5.14.0-9.el9", "5.14.0-10.el9"], "tzdata": ["1-1.el9", "2-1.el9"]}
    assert [json.loads(line) for line in output] == [
        {"packages": security | others, "reboot": False},
        {"packages": security, "reboot": False},
        {"packages": others, "reboot": True},
        {"packages": {}, "reboot": True},
    ]
    assert engine == ENGINE.format("28.5.2")


def test_nfs_and_keepalived_install_concurrently_and_the_sample_config_is_detected(root: Path) -> None:
    output = on_node(
        root,
        f"""
        call virtual_ip "packages.need(*{PROGRAMS["nfs"]}, 60)" & other=$!
        call virtual_ip "packages.need('keepalived', PACKAGE, 60); print(is_sample())"
        wait $other; show nfs-utils
        echo mine >>/etc/keepalived/keepalived.conf; call virtual_ip "print(is_sample())"
        """,
    )
    assert output == ["True", "nfs-utils-1-1.el9", "False"]


def test_a_purge_keeps_a_package_that_another_one_needs(root: Path) -> None:
    output = on_node(
        root,
        """
        docker install 29.8.3
        call virtual_ip "packages.need('keepalived', PACKAGE, 60)"; show keepalived
        call virtual_ip "packages.find().purge(['keepalived', 'docker-ce-cli'])"; show keepalived; show
        """,
    )
    assert output == ["keepalived-1-1.el9", "", ENGINE.format("29.8.3")]
