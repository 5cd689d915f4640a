"""The alert of `drift` in a real Alertmanager: Debian's package, which the lab's images also use."""

import socket
import subprocess
from pathlib import Path

import pytest
import requests
import yaml

from proxmox_swarm.lab.registry.declaration import FOLDER
from proxmox_swarm.lab.registry.packages import Packages
from proxmox_swarm.notices import receivers
from proxmox_swarm.notices.notice import Notice


@pytest.fixture(scope="module")
def root(tmp_path_factory):
    """A root file system with the program and the libraries of its own Debian: this machine's may be older."""
    root = tmp_path_factory.mktemp("alertmanager")
    declared = yaml.safe_load((FOLDER / "prom" / "alertmanager" / "image.yaml").read_text())
    for package in Packages(root / "apt", print).fetch(declared["packages"], (), {}):
        subprocess.run(["dpkg-deb", "--extract", package, root], check=True)
    (root / "config.yml").write_text("route: {receiver: nobody}\nreceivers: [{name: nobody}]\n")
    return root


@pytest.fixture
def url(root):
    with socket.create_server(("127.0.0.1", 0)) as free:
        address = f"127.0.0.1:{free.getsockname()[1]}"
    [loader] = (Path("/", file.relative_to(root)) for file in root.glob("usr/lib/*/ld-linux-*.so.*"))
    inside = ["unshare", "--map-root-user", f"--root={root}", loader, "--library-path", loader.parent]
    options = ["--config.file=/config.yml", "--storage.path=/data", "--cluster.listen-address="]
    words = [*inside, "/usr/bin/prometheus-alertmanager", *options, f"--web.listen-address={address}"]
    with subprocess.Popen(words, stderr=subprocess.PIPE, text=True) as process:
        for line in process.stderr:
            if "Listening on" in line:
                break
        else:
            pytest.fail("Alertmanager did not start")
        yield f"http://{address}"
        process.terminate()


def active(url):
    found = requests.get(f"{url}/api/v2/alerts", timeout=5).json()
    return [(alert["labels"]["stack"], alert["annotations"]["summary"]) for alert in found]


def test_each_stack_has_one_alert_that_is_updated_and_resolves_with_the_drift(url):
    targets, messages = receivers.find([[], [url]], {}), []

    def notify(stack, title, good=False):
        receivers.notify(targets, Notice(stack, title, "node docker-app-1: labels", "up", good), messages.append)

    notify("prod", "no drift", good=True)
    assert active(url) == []
    notify("prod", "drift")
    notify("prod", "more drift")
    notify("home", "drift")
    assert sorted(active(url)) == [("home", "drift"), ("prod", "more drift")]
    notify("prod", "no drift", good=True)
    assert active(url) == [("home", "drift")]
    assert messages == []
