"""Validation of a mirror's address and key in docker.repository."""

import pytest
from pydantic import ValidationError

from proxmox_swarm.settings.schema import Repository
from tests.unit.host.remote.test_remote_programs import KEY

URL = "http://mirror.example.org:8080/docker-ce/linux"


def test_address_and_key_are_normalized():
    found = Repository(url=f"{URL}/", key="\n" + KEY.replace("\n", "\r\n  "))
    assert (found.url, found.key) == (URL, KEY.strip() + "\n")


@pytest.mark.parametrize(
    "end", ["/debian", "/rhel/", "?a=b", "#", "/{x}", " trusted", "\ndeb http://other", "/$basearch"]
)
def test_an_address_that_cannot_be_a_repository_root_is_refused(end):
    with pytest.raises(ValidationError):
        Repository(url=URL + end)


@pytest.mark.parametrize(
    "key", [f"{URL}/gpg", KEY[:-40], KEY + KEY, KEY.replace("\n", " "), KEY.replace("PUBLIC", "PRIVATE")]
)
def test_anything_but_one_public_key_is_refused(key):
    with pytest.raises(ValidationError):
        Repository(url=URL, key=key)
