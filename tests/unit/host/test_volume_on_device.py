"""A restored copy replaces the files of a volume's device. A bound folder or a small tmpfs stands for the device."""

import signal
from pathlib import Path

import pytest

from proxmox_swarm.host.remote import volume_data as remote


class Volume:
    def __init__(self, folder, monkeypatch):
        self.disk, self.data, self.users = folder / "disk", folder / "volumes/db/_data", ""
        self.kept, self.device = folder / "volumes/db.before/_data", ["--options", "bind", "--source", str(self.disk)]
        for path in (self.disk / "sub", self.data):
            path.mkdir(parents=True)
        (self.disk / "sub/.present").write_text("present")
        monkeypatch.setattr(remote, "docker", lambda *argv: self.users)
        monkeypatch.setattr(signal, "signal", lambda *_: None)
        staged = Path(self.do("stage", owner=[0o40750, 33, 33])["path"])
        (staged / "restored").write_bytes(b"x" * 100_000)

    def do(self, do, **more):
        args = {"path": str(self.data), "volume": "db", "device": self.device, "aside": ".before", "labels": {}}
        return remote.main({"do": do, **args, **more})

    def files(self):
        return sorted(path.name for path in self.disk.iterdir())


@pytest.fixture
def volume(tmp_path, monkeypatch):
    return Volume(tmp_path, monkeypatch)


def test_the_device_gets_the_copy_and_its_files_are_kept(volume):
    assert not volume.do("measure", contents=False)["mount_points"]
    assert volume.do("install") == {"kept": True}
    assert (volume.files(), volume.disk.stat().st_uid, list(volume.data.iterdir())) == (["restored"], 33, [])
    assert (volume.kept / "sub/.present").read_text() == "present"


@pytest.mark.parametrize("why", ["in use", "too small", "cannot be mounted", "cannot be kept"])
def test_the_device_is_not_changed_if_a_step_fails(volume, why):
    if why == "in use":
        volume.users = "shop_db.1"
    elif why == "cannot be kept":
        volume.kept.mkdir(parents=True)
    else:
        volume.device = ["--types", "tmpfs" if why == "too small" else "none", "--options", "size=8k", "--source", "x"]
    with pytest.raises((SystemExit, OSError), match={"too small": "MiB", "cannot be kept": "db.before"}.get(why)):
        volume.do("install")
    assert volume.files() == ["sub"]
