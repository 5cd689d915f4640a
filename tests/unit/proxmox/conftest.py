import pytest

from tests.unit.proxmox.support import serve


@pytest.fixture
def pve(tmp_path, monkeypatch):
    with serve(tmp_path, monkeypatch) as served:
        yield served
