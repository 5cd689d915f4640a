from __future__ import annotations

import datetime
import http.server
import pathlib
import socket
import ssl
import threading
from collections.abc import Callable, Iterator
from typing import Any

import pytest
import requests
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import NameOID
from proxmoxer.core import AuthenticationError, ResourceException

from proxmox_swarm.proxmox import ownership
from proxmox_swarm.proxmox.api import client as module
from proxmox_swarm.proxmox.api import connection
from proxmox_swarm.proxmox.api.client import Client, Guest, ProxmoxError, VmNotFree
from proxmox_swarm.proxmox.endpoint import first_answering
from proxmox_swarm.proxmox.hosts import NO_MEMBER, unavailable_hosts
from tests import golden

VM = Guest(4100, "docker-app-1", "pve01", "qemu", "running", ())
BASE = "nodes/pve01/qemu/4100"
TASK = "nodes/pve01/tasks/UPID:1/status"


class Path:
    """An API path as proxmoxer builds it: by attributes and calls."""

    def __init__(self, api: Api, words: tuple[str, ...] = ()) -> None:
        self._api, self._words = api, words

    def __getattr__(self, word: str) -> Path:
        return Path(self._api, (*self._words, word))

    def __call__(self, word: object) -> Path:
        return Path(self._api, (*self._words, str(word)))

    def get(self, **parameters: Any) -> Any:
        return self._api.answer("GET", "/".join(self._words), parameters)

    def post(self, **parameters: Any) -> Any:
        return self._api.answer("POST", "/".join(self._words), parameters)

    def put(self, **parameters: Any) -> Any:
        return self._api.answer("PUT", "/".join(self._words), parameters)

    def delete(self, **parameters: Any) -> Any:
        return self._api.answer("DELETE", "/".join(self._words), parameters)


class Api:
    """A fake Proxmox VE API that records requests. Responses are queued by path, and the last one repeats."""

    def __init__(self) -> None:
        self.responses: dict[str, list[Any]] = {
            "GET version": [{"version": "9.1"}],
            f"GET {TASK}": [finished_task("OK")],
        }
        self.responses |= {"GET nodes/pve01/storage": [[]], f"GET {BASE}/config": [{}]}
        self.requests_sent: list[tuple[str, dict[str, Any]]] = []
        #: for each call, the responses that other calls return after it
        self.effects: dict[str, dict[str, list[Any]]] = {}

    def stub(self, call: str, *responses: Any) -> None:
        self.responses[call] = list(responses)

    def answer(self, method: str, path: str, parameters: dict[str, Any]) -> Any:
        call = f"{method} {path}"
        self.requests_sent.append((call, parameters))
        self.responses |= self.effects.get(call, {})
        responses = self.responses[call]
        found = responses.pop(0) if len(responses) > 1 else responses[0]
        if isinstance(found, Exception):
            raise found
        return found

    def changes(self) -> list[tuple[str, dict[str, Any]]]:
        return [(call, parameters) for call, parameters in self.requests_sent if not call.startswith("GET")]


def finished_task(status: str) -> dict[str, str]:
    return {"status": "stopped", "exitstatus": status}


@pytest.fixture
def api(monkeypatch: pytest.MonkeyPatch) -> Api:
    fake = Api()
    monkeypatch.setattr(module, "log_in", lambda *_: Path(fake))
    monkeypatch.setattr(module, "TASK_POLL", 0.001)
    return fake


@pytest.fixture
def proxmox(api: Api) -> Client:
    return Client(["https://pve01:8006"])


# -- endpoints ---------------------------------------------------------------------------------------------------------


def test_the_client_uses_the_first_endpoint_that_accepts_the_login(monkeypatch: pytest.MonkeyPatch) -> None:
    api = Api()

    def login(endpoint: str, _: bool) -> Path:
        if "pve03" not in endpoint:
            raise AuthenticationError(f"no way at {endpoint}")
        return Path(api)

    monkeypatch.setattr(module, "log_in", login)
    found = Client(["https://pve01:8006", "https://pve02:8006", "https://pve03:8006"])
    assert (found.endpoint, found.version) == ("https://pve03:8006", "9.1")


def test_the_error_lists_each_failed_endpoint_and_its_reason_on_one_line(monkeypatch: pytest.MonkeyPatch) -> None:
    secret = "00000000-aaaa-bbbb-cccc-000000000000"
    monkeypatch.setenv("PROXMOX_VE_API_TOKEN", f"root@pam!t={secret}")
    with pytest.raises(ProxmoxError) as failed:
        Client(["https://127.0.0.1:1", "https://127.0.0.2:1"])
    text = str(failed.value)
    golden.check(text, "https://127.0.0.1:1", "Connection refused", "https://127.0.0.2:1")
    assert "\n" not in text
    assert secret not in text


def test_missing_credentials_are_reported_by_variable_name(monkeypatch: pytest.MonkeyPatch) -> None:
    for name in ("PROXMOX_VE_API_TOKEN", "PROXMOX_VE_USERNAME", "PROXMOX_VE_PASSWORD"):
        monkeypatch.delenv(name, raising=False)
    with golden.raises(ProxmoxError, "PROXMOX_VE_API_TOKEN"):
        Client(["https://127.0.0.1:1"])


@pytest.mark.parametrize(
    ("error", "reason"),
    [
        (ResourceException(401, "Unauthorized", "invalid token"), "401 Unauthorized: invalid token"),
        (requests.ReadTimeout("HTTPSConnectionPool(host='a', port=1): Read timed out."), "Read timed out."),
        (requests.ConnectionError(), "ConnectionError"),
        (requests.ConnectionError("two\n lines"), "two lines"),
    ],
)
def test_reasons_are_short(error: Exception, reason: str) -> None:
    assert connection.reason(error).startswith(reason)


class _Unauthorised(http.server.BaseHTTPRequestHandler):
    """Responds like the API to a request without credentials."""

    def do_GET(self) -> None:
        self.send_response(401)
        self.end_headers()

    def log_message(self, *_: object) -> None:
        pass


@pytest.fixture
def https(tmp_path: pathlib.Path) -> Iterator[str]:
    """An endpoint with an untrusted certificate."""
    key = ec.generate_private_key(ec.SECP256R1())
    name = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, "pve")])
    now = datetime.datetime.now(datetime.UTC)
    certificate = (
        x509.CertificateBuilder(name, name, key.public_key(), 1, now, now + datetime.timedelta(days=1))
        .sign(key, hashes.SHA256())
        .public_bytes(serialization.Encoding.PEM)
    )
    private = key.private_bytes(
        serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
    )
    (tmp_path / "both.pem").write_bytes(certificate + private)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(tmp_path / "both.pem")
    with http.server.HTTPServer(("127.0.0.1", 0), _Unauthorised) as server:
        server.socket = context.wrap_socket(server.socket, server_side=True)
        thread = threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True)
        thread.start()
        yield f"https://127.0.0.1:{server.server_port}"
        server.shutdown()


def test_first_answering_skips_closed_and_unresponsive_endpoints(https: str) -> None:
    with socket.create_server(("127.0.0.1", 0)) as silent:  # an open port that never responds
        dead = f"https://127.0.0.1:{silent.getsockname()[1]}"
        assert first_answering(["https://127.0.0.1:1", dead, https, "https://127.0.0.2:1"]) == https
        assert first_answering([dead, "https://127.0.0.2:1"]) == dead


# -- guests ------------------------------------------------------------------------------------------------------------


def test_guests_are_listed_with_defaults_for_missing_fields(api: Api, proxmox: Client) -> None:
    api.stub(
        "GET cluster/resources",
        [
            {"vmid": 4100, "name": "a", "node": "pve01", "type": "qemu", "status": "running", "tags": "swarm-lab;x"},
            {"vmid": 200, "node": "pve02", "type": "lxc", "lock": "backup"},
        ],
    )
    first, second = proxmox.guests()
    assert first == Guest(4100, "a", "pve01", "qemu", "running", ("swarm-lab", "x"))
    assert (str(second), second.status, second.tags) == ("container 200 on pve02", "unknown", ())
    assert (first.lock, second.lock) == ("", "backup")


def test_a_container_config_is_read_from_the_lxc_path(api: Api, proxmox: Client) -> None:
    api.stub("GET nodes/pve02/lxc/200/config", {"description": "c"})
    assert proxmox.config(Guest(200, "", "pve02", "lxc", "", ())) == {"description": "c"}


def test_a_failed_call_reports_the_operation_and_the_endpoint(api: Api, proxmox: Client) -> None:
    api.stub(f"GET {BASE}/config", ResourceException(500, "Internal Server Error", "no such VM"))
    with pytest.raises(ProxmoxError) as failed:
        proxmox.config(VM)
    golden.check(failed.value, "4100", "docker-app-1", "pve01", "https://pve01:8006", "500 Internal Server Error")


@pytest.mark.parametrize(("granted", "enough"), [({"/vms": {"VM.Audit": 1}}, True), ({"/vms": {}}, False), ({}, False)])
def test_credentials_that_do_not_see_every_guest_are_refused(
    api: Api, proxmox: Client, granted: dict[str, Any], enough: bool
) -> None:
    api.stub("GET access/permissions", granted)
    if enough:
        proxmox.require_all_guests_visible()
    else:
        with golden.raises(ProxmoxError, "VM.Audit"):
            proxmox.require_all_guests_visible()


# -- power -------------------------------------------------------------------------------------------------------------


CURRENT = f"GET {BASE}/status/current"


def stub_power(api: Api, status: str = "running", *, stale_polls: int = 0) -> None:
    """Stub a VM that obeys power requests, but reports its old state for the first ``stale_polls`` polls."""
    api.stub(CURRENT, {"status": status})
    for action, before, after in (("start", "stopped", "running"), ("stop", "running", "stopped")):
        seen = [*[{"status": before}] * stale_polls, {"status": after}]
        for call in (action, "shutdown") if action == "stop" else (action,):
            api.stub(f"POST {BASE}/status/{call}", "UPID:1")
            api.effects[f"POST {BASE}/status/{call}"] = {CURRENT: list(seen)}
    api.stub(f"DELETE {BASE}", "UPID:1")


def test_a_power_cycle_is_a_shutdown_and_a_start_and_not_a_reboot(api: Api, proxmox: Client) -> None:
    stub_power(api)
    proxmox.power_cycle(VM, timeout=300)
    assert api.changes() == [
        (f"POST {BASE}/status/shutdown", {"forceStop": 1, "timeout": 150}),
        (f"POST {BASE}/status/start", {}),
    ]


def test_a_power_cycle_only_starts_a_stopped_vm(api: Api, proxmox: Client) -> None:
    stub_power(api, "stopped")
    proxmox.power_cycle(VM, timeout=300)
    assert api.changes() == [(f"POST {BASE}/status/start", {})]


def test_a_task_is_polled_until_it_ends(api: Api, proxmox: Client) -> None:
    stub_power(api)
    api.stub(f"GET {TASK}", {"status": "running"}, {"status": "running"}, finished_task("WARNINGS: 1"))
    proxmox.power(VM, "start", timeout=10)
    assert [call for call, _ in api.requests_sent].count(f"GET {TASK}") == 3


def test_a_failed_task_raises_an_error_with_its_exit_status(api: Api, proxmox: Client) -> None:
    stub_power(api)
    api.stub(f"GET {TASK}", finished_task("can't lock file '/var/lock/qemu-server/lock-4100.conf' - got timeout"))
    with golden.raises(ProxmoxError, "4100", "docker-app-1", "pve01", "can't lock file"):
        proxmox.power(VM, "start", timeout=10)


def test_waiting_for_a_power_task_times_out(api: Api, proxmox: Client) -> None:
    stub_power(api)
    api.stub(f"GET {TASK}", {"status": "running"})
    with golden.raises(ProxmoxError, "UPID:1"):
        proxmox.power(VM, "start", timeout=0.01)


@pytest.mark.parametrize(("status", "stops"), [("running", 1), ("stopped", 0)])
def test_a_machine_is_stopped_and_removed_with_its_own_disks(
    api: Api, proxmox: Client, status: str, stops: int
) -> None:
    stub_power(api, status)
    proxmox.destroy(VM, timeout=10)
    *before, last = api.changes()
    assert [call for call, _ in before] == [f"POST {BASE}/status/stop"] * stops
    assert last == (f"DELETE {BASE}", {"purge": 1, "destroy-unreferenced-disks": 0})


def test_under_ha_a_machine_is_started_only_once_it_is_off(api: Api, proxmox: Client) -> None:
    """Under HA, the task ends once the request is queued. A pending stop would override an early start."""
    stub_power(api, stale_polls=3)
    proxmox.power_cycle(VM, timeout=300)
    calls = [call for call, _ in api.requests_sent if call == CURRENT or call.startswith("POST")]
    assert calls[calls.index(f"POST {BASE}/status/shutdown") :][:5] == [f"POST {BASE}/status/shutdown", *[CURRENT] * 4]
    assert calls[-5:] == [f"POST {BASE}/status/start", *[CURRENT] * 4], "it is finally reported as running"


def test_a_vm_whose_power_state_does_not_change_is_reported(api: Api, proxmox: Client) -> None:
    stub_power(api, stale_polls=10**4)
    with golden.raises(ProxmoxError, "4100", "docker-app-1", "pve01", "HA"):
        proxmox.power(VM, "stop", timeout=0.01)


def test_wait_unlocked_waits_for_a_lock_until_the_timeout(api: Api, proxmox: Client) -> None:
    backup = {"status": "running", "lock": "backup"}
    messages: list[str] = []
    api.stub(CURRENT, backup, backup, {"status": "running"})
    proxmox.wait_unlocked(VM, timeout=10, say=messages.append)
    golden.check(messages, "4100", "docker-app-1", "pve01", "backup", "10 s")
    api.stub(CURRENT, backup)
    pattern = r"still locked \(backup\) after 0 s.*on pve01.*`qm unlock 4100`"
    with pytest.raises(VmNotFree, match=pattern):
        proxmox.wait_unlocked(VM, timeout=0.01)


def test_a_machine_is_started_while_it_is_backed_up(api: Api, proxmox: Client) -> None:
    stub_power(api, "stopped")
    api.stub(CURRENT, {"status": "running", "qmpstatus": "prelaunch", "lock": "backup"})
    proxmox.power(VM, "start", timeout=10)
    assert api.changes() == [(f"POST {BASE}/status/start", {})]


def test_wait_unlocked_ignores_the_lock_of_a_hibernated_vm(api: Api, proxmox: Client) -> None:
    api.stub(CURRENT, {"status": "stopped", "lock": "suspended"})
    proxmox.wait_unlocked(VM, timeout=0.0)


@pytest.mark.parametrize("change", ["stop", "remove"])
def test_stop_and_destroy_wait_for_a_backup_to_finish(api: Api, proxmox: Client, change: str) -> None:
    stub_power(api)
    api.stub(CURRENT, *[{"status": "running", "lock": "backup"}] * 3, {"status": "running"})
    if change == "stop":
        proxmox.power(VM, "stop", timeout=10)
    else:
        proxmox.destroy(VM, timeout=10)
    first = next(at for at, (call, _) in enumerate(api.requests_sent) if not call.startswith("GET"))
    assert [call for call, _ in api.requests_sent[:first]].count(CURRENT) >= 4


def test_a_read_only_cluster_is_detected_before_a_vm_is_stopped(api: Api, proxmox: Client) -> None:
    """Otherwise the VM would stop and fail to start again."""
    api.stub(CURRENT, {"status": "running", "name": "docker-app-1"})
    api.stub(f"PUT {BASE}/config", None)
    proxmox.require_writable(VM)
    assert api.changes() == [(f"PUT {BASE}/config", {"name": "docker-app-1"})]
    file = "unable to open file '/etc/pve/nodes/pve01/qemu-server/4100.conf.tmp.77' - Permission denied"
    api.stub(f"PUT {BASE}/config", ResourceException(500, "Internal Server Error", file))
    with golden.raises(VmNotFree, "4100", "pve01", "Permission denied", "pvecm status"):
        proxmox.require_writable(VM)
    api.stub(f"PUT {BASE}/config", ResourceException(403, "Forbidden", "Permission check failed"))
    with pytest.raises(ProxmoxError) as other:
        proxmox.require_writable(VM)
    assert not isinstance(other.value, VmNotFree)


# -- the inventory -----------------------------------------------------------------------------------------------------


def stub_inventory(api: Api) -> Callable[[], int]:
    """A cluster of two guests, one of which cannot be read; returns how often it was listed."""
    guests = [{"vmid": i, "name": f"g{i}", "node": "pve01", "type": "qemu"} for i in (1, 2)]
    api.stub("GET cluster/resources", guests)
    api.stub("GET access/permissions", {"/vms": {"VM.Audit": 1}})
    api.stub("GET nodes", [{"node": "pve01", "status": "online"}])
    api.stub("GET nodes/pve01/version", {"version": "9.1"})
    api.stub("GET nodes/pve01/qemu/1/config", {"description": "one"})
    api.stub("GET nodes/pve01/qemu/2/config", ResourceException(595, "No route to host", "pve01"))
    return lambda: [call for call, _ in api.requests_sent].count("GET cluster/resources")


def test_claims_in_quick_succession_share_one_cached_inventory(
    api: Api, proxmox: Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(ownership, "_cache", {})
    count = stub_inventory(api)
    found = ownership.inventory(proxmox)
    assert ownership.inventory(proxmox) is found
    assert count() == 1
    assert found.configs == {1: {"description": "one"}, 2: {}}
    monkeypatch.setattr(ownership, "SNAPSHOT_SECONDS", 0.0)
    ownership.inventory(proxmox)
    assert count() == 2


def test_guest_configs_on_an_offline_host_are_not_requested(
    api: Api, proxmox: Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(ownership, "_cache", {})
    stub_inventory(api)
    api.stub("GET nodes", [{"node": "pve01", "status": "offline"}])
    found = ownership.inventory(proxmox)
    assert ([guest.vm_id for guest in found.guests], found.configs) == ([1, 2], {})
    assert found.unavailable == {"pve01": "is offline"}


def test_each_unavailable_host_is_reported_with_its_reason(api: Api, proxmox: Client) -> None:
    states = {"pve01": "online", "pve02": "offline", "pve03": "unknown", "pve04": "online", "pve05": "online"}
    api.stub("GET nodes", [{"node": name, "status": state} for name, state in states.items()])
    api.stub("GET nodes/pve01/version", {"version": "9.1"})
    api.stub("GET nodes/pve03/version", ResourceException(595, "No route to host", ""))
    api.stub("GET nodes/pve04/version", requests.ReadTimeout("Read timed out."))
    api.stub("GET nodes/pve05/version", ResourceException(403, "Forbidden", "Permission check failed"))
    found = unavailable_hosts(proxmox, ["pve01", "pve02", "pve03", "pve04", "pve05", "pve09"])
    assert sorted(found) == ["pve02", "pve03", "pve04", "pve09"]
    assert ("595" in found["pve03"], "Read timed out" in found["pve04"], found["pve09"]) == (True, True, NO_MEMBER)
    golden.check(dict(sorted(found.items())))
    api.requests_sent.clear()
    assert unavailable_hosts(proxmox, []) == {} and api.requests_sent == []


def test_task_polling_continues_after_a_failed_request(monkeypatch: pytest.MonkeyPatch) -> None:
    """A failed poll does not affect the task, so only the timeout ends the wait."""
    lost = ProxmoxError("timed out")
    responses: list[object] = [lost, {"status": "running"}, lost, {"status": "stopped", "exitstatus": "OK"}, lost]

    def call(*_: object) -> object:
        answer = responses.pop(0)
        if isinstance(answer, Exception):
            raise answer
        return answer

    monkeypatch.setattr(module, "TASK_POLL", 0.0)
    client = object.__new__(Client)
    client._api = Path(Api())  # type: ignore[assignment]
    monkeypatch.setattr(client, "_call", call)
    client._wait_for_task(VM, "start", "UPID:1", 30)
    with pytest.raises(ProxmoxError, match="timed out"):
        client._wait_for_task(VM, "start", "UPID:1", -1)
    assert responses == []


# -- imported VMs ------------------------------------------------------------------------------------------------------


def test_notes_and_tags_are_written_together_and_nothing_else(api: Api, proxmox: Client) -> None:
    api.stub(f"PUT {BASE}/config", None)
    proxmox.set_notes(VM, description="by hand\nours", tags=["swarm-prod", "prod"])
    assert api.changes() == [(f"PUT {BASE}/config", {"description": "by hand\nours", "tags": "prod;swarm-prod"})]


def test_the_guest_agent_reports_addresses_by_mac_address(api: Api, proxmox: Client) -> None:
    ipv4 = {"ip-address": "192.168.4.30", "ip-address-type": "ipv4", "prefix": 24}
    ipv6 = {"ip-address": "fe80::1", "ip-address-type": "ipv6", "prefix": 64}
    interfaces = [
        {"name": "ens18", "hardware-address": "bc:24:11:00:41:00", "ip-addresses": [ipv4, ipv6]},
        {"name": "ens19", "hardware-address": "bc:24:11:00:42:00"},
    ]
    api.stub(f"GET {BASE}/agent/network-get-interfaces", {"result": interfaces})
    assert proxmox.addresses(VM) == {"BC:24:11:00:41:00": {"192.168.4.30"}, "BC:24:11:00:42:00": set()}


def test_addresses_are_unknown_if_the_guest_agent_is_not_running(api: Api, proxmox: Client) -> None:
    api.stub(f"GET {BASE}/agent/network-get-interfaces", ResourceException(500, "QEMU guest agent is not running", ""))
    assert proxmox.addresses(VM) is None


# -- tasks of earlier runs ---------------------------------------------------------------------------------------------


def active_task(vm_id: int, **more: Any) -> dict[str, Any]:
    return {"upid": f"UPID:{vm_id}", "type": "qmdestroy", "id": str(vm_id), **more}


def test_wait_for_tasks_waits_only_for_the_given_vms(proxmox: Client, api: Api) -> None:
    api.stub(
        "GET nodes/pve01/tasks", [active_task(4100), active_task(900)], [active_task(4100, endtime=7), active_task(900)]
    )
    api.stub("GET nodes/pve02/tasks", [])
    proxmox.wait_for_tasks({"pve02", "pve01"}, {4100, 4200}, timeout=5)
    requests_sent = [call for call, parameters in api.requests_sent if parameters == {"source": "active"}]
    assert requests_sent == ["GET nodes/pve01/tasks"] * 2 + ["GET nodes/pve02/tasks"]


def test_wait_for_tasks_names_the_task_on_timeout(proxmox: Client, api: Api) -> None:
    api.stub("GET nodes/pve01/tasks", [active_task(4100)])
    with golden.raises(ProxmoxError, "qmdestroy", "4100", "pve01"):
        proxmox.wait_for_tasks({"pve01"}, {4100}, timeout=0.01)
