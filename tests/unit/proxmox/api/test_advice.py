"""Advice is added to a Proxmox VE error once, however many layers the error passes through."""

from proxmox_swarm.proxmox.api.advice import advice, with_advice
from tests import golden

LOCKED = "could not change VM 4100: 500: VM is locked (backup)"


def test_an_error_that_has_been_explained_is_not_explained_again() -> None:
    once = with_advice(LOCKED)
    golden.check(once, LOCKED)
    assert (advice(once), with_advice(once)) == ("", once)


def test_an_unknown_error_gets_no_advice() -> None:
    assert with_advice("VM 4100 is running") == "VM 4100 is running"


def test_an_invalid_ticket_suggests_checking_the_clocks() -> None:
    """Each host treats the other's ticket as not yet valid or as expired."""
    message = with_advice(
        "GET nodes/pve2/storage at https://pve1:8006: permission denied - invalid PVE ticket (HTTP 401)"
    )
    golden.check(message, "timedatectl")


def test_a_storage_permission_error_suggests_the_acl_command(monkeypatch) -> None:
    monkeypatch.setenv("PROXMOX_VE_API_TOKEN", "deploy@pam!ci=secret")
    message = with_advice(
        "error retrieving file: HTTP 403 - Permission check failed (/storage/local-lvm, Datastore.Audit)"
    )
    assert "`pveum acl modify /storage/local-lvm --users deploy@pam --roles SwarmDisks`" in message


def test_a_401_from_version_9_suggests_checking_the_token_and_the_clock() -> None:
    found = advice("received an HTTP 401 response - Reason: Authentication failed!")
    assert "proxmox-swarm setup" in found and "timedatectl" in found


def test_an_offline_storage_error_suggests_disabling_the_storage() -> None:
    assert "pvesm set nas --disable 1" in advice("remove of VM 4100 failed: storage 'nas' is not online")
