"""The atomic writer."""

import errno
import os

import pytest

from proxmox_swarm.common import atomic


@pytest.fixture
def file(tmp_path):
    (file := tmp_path / "folder" / "file").parent.mkdir()
    file.write_text("old")
    file.chmod(0o664)
    return file


def mode(path):
    return path.stat().st_mode & 0o777


def failing(number):
    def fail(*_):
        raise OSError(number, os.strerror(number))

    return fail


def test_the_link_mode_and_owner_are_kept(file, tmp_path):
    os.chown(file, 1234, 5678)
    (link := tmp_path / "link").symlink_to("folder/file")
    atomic.write(link, "é\r\n")
    assert link.is_symlink() and file.read_bytes() == b"\xc3\xa9\r\n"
    assert (mode(file), file.stat().st_uid, file.stat().st_gid) == (0o664, 1234, 5678)
    assert list(file.parent.iterdir()) == [file]


def test_the_missing_target_of_a_link_is_created_as_a_private_file(tmp_path):
    (link := tmp_path / "link").symlink_to("new")
    atomic.write(link, b"secret")
    assert link.is_symlink() and mode(tmp_path / "new") == 0o600


def test_a_link_is_replaced_on_request(file, tmp_path):
    (link := tmp_path / "link").symlink_to(file)
    atomic.write(link, "new", follow_links=False)
    assert (link.read_text(), mode(link), file.read_text()) == ("new", 0o600, "old")


def test_a_secret_is_never_in_a_file_that_others_can_read(file):
    with file.open() as reader:
        with atomic.writing(file, "secret", mode=atomic.PRIVATE) as draft:
            assert (draft.read_text(), mode(draft), file.read_text()) == ("secret", 0o600, "old")
        assert (reader.read(), file.read_text(), mode(file)) == ("old", "secret", 0o600)


def test_a_different_group_does_not_get_the_access_of_the_old_group(file, monkeypatch):
    os.chown(file, -1, 5678)
    monkeypatch.setattr(os, "fchown", failing(errno.EPERM))
    atomic.write(file, "new")
    assert mode(file) == 0o644


def test_a_failed_check_changes_nothing(file):
    with pytest.raises(ValueError, match="new"), atomic.writing(file, "new") as draft:
        int(draft.read_text())
    assert file.read_text() == "old" and list(file.parent.iterdir()) == [file]


def test_a_full_disk_changes_nothing(file, monkeypatch):
    monkeypatch.setattr(os, "fsync", failing(errno.ENOSPC))
    with pytest.raises(OSError, match="No space"):
        atomic.write(file, "new")
    assert file.read_text() == "old" and list(file.parent.iterdir()) == [file]


def test_two_writers_do_not_share_a_draft(file):
    with atomic.writing(file, "slow"):
        atomic.write(file, "fast")
    assert file.read_text() == "slow"


def test_a_special_file_is_not_replaced(tmp_path):
    os.mkfifo(pipe := tmp_path / "pipe")
    (link := tmp_path / "link").symlink_to(pipe)
    with pytest.raises(OSError, match="pipe"):
        atomic.write(link, "new")
    assert pipe.is_fifo()
