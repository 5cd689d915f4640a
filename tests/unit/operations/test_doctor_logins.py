"""``doctor`` tests the deployed registry logins."""

from unittest.mock import Mock

import pytest

from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.operations import doctor
from proxmox_swarm.swarm.engine.errors import EngineError


def state(auth):
    private = Mock(inputs={"image": "registry.test/shop:1", "auth": auth})
    return Mock(services={"shop_web": private, "shop_jobs": private, "shop_db": Mock(inputs={"image": "db:1"})})


def check(status, export=lambda secrets: state({"plaintext": '"hunter2"'})):
    engine = Mock(where="m1")
    engine.distribution.side_effect = status and EngineError(status, "the answer", target="m1", action="GET")
    stack = Mock(state=lambda: state({"ciphertext": "x"}), export=export)
    stack.name = "prod"
    return list(doctor._logins(stack, stack.state(), Mock(manager=lambda _: Mock(engine=engine)))), engine


def test_a_rejected_login_is_reported_once_and_without_the_password():
    [finding], engine = check(401)
    engine.distribution.assert_called_once_with("registry.test/shop:1", auth="hunter2")
    assert finding.blocks and "hunter2" not in repr(finding)
    assert all(text in repr(finding) for text in ("shop_web", "shop_jobs", "m1", "the answer", "secret set"))


@pytest.mark.parametrize("status", [None, 404, 429, 500])
def test_other_responses_are_not_blamed_on_the_login(status):
    assert check(status)[0] == []


def test_a_state_that_cannot_be_decrypted_is_a_warning():
    [finding], _ = check(401, Mock(side_effect=CommandError("incorrect passphrase")))
    assert finding.warning
