"""`proxmox-swarm setup` against the lab's Proxmox VE, over TLS, with root's password: changes, files and refusals."""

from __future__ import annotations

import asyncio
import io
import ssl
import subprocess
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
import requests
import yaml

from proxmox_swarm.common import hints
from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.proxmox.api.client import ProxmoxError
from proxmox_swarm.proxmox.api.first_login import FirstLogin
from proxmox_swarm.runner.environment import environment_file
from proxmox_swarm.runner.stack_settings import top_level
from proxmox_swarm.setup import cloud_image, ssh_access
from proxmox_swarm.setup.cloud_image import newest
from proxmox_swarm.setup.login import endpoint_of
from tests import golden
from tests.unit.setup.workstation import PASSWORD, Machine


def mode(file: Path | str) -> int:
    return Path(file).stat().st_mode & 0o777


def test_setup_writes_settings_and_creates_a_token_with_the_required_privileges(run_on_workstation: Any) -> None:
    async def scenario(machine: Machine) -> None:
        machine.api.pve.state.contents["local"] = ["iso", "vztmpl"]
        done = await machine.setup()
        assert done.exit_code == 0, done.output
        settings = machine.settings()
        assert [n.name for n in settings.nodes.values()] == [
            f"{p}-{n}" for p in ("manager", "worker") for n in (1, 2, 3)
        ]
        assert {node.host for node in settings.managers} == {"pve01", "pve02", "pve03"}
        assert {name: host.datastore for name, host in settings.proxmox.hosts.items()}["pve02"] == "local-lvm"
        assert "pvesm set local --content import,iso,snippets,vztmpl" in done.output

        variables = machine.saved_variables()
        assert await machine.findings(variables["PROXMOX_VE_API_TOKEN"]) == {}
        assert [mode(environment_file("prod")), mode(variables["PROXMOX_SWARM_SSH_KEY"])] == [0o600, 0o600]
        assert ssl.create_default_context(cafile=variables["SSL_CERT_FILE"]).get_ca_certs()
        secret = variables["PROXMOX_VE_API_TOKEN"].partition("=")[2]
        assert PASSWORD not in done.output and secret not in done.output
        assert PASSWORD not in environment_file("prod").read_text()

    run_on_workstation(scenario)


def test_setup_warns_if_the_shell_sets_ssl_cert_file(run_on_workstation: Any, monkeypatch: pytest.MonkeyPatch) -> None:
    """The shell's bundle would override the bundle that has the cluster's CA."""

    async def scenario(machine: Machine) -> None:
        monkeypatch.delenv("SSL_CERT_FILE", raising=False)
        assert "unset SSL_CERT_FILE" not in (await machine.setup()).output
        monkeypatch.setenv("SSL_CERT_FILE", "/etc/ssl/mine.pem")
        assert "unset SSL_CERT_FILE" in (await machine.setup()).output

    run_on_workstation(scenario)


def test_a_second_setup_applies_only_the_differences(run_on_workstation: Any) -> None:
    async def scenario(machine: Machine) -> None:
        await machine.setup()
        before = machine.saved_variables(), machine.settings()
        again = await machine.setup()
        assert "nothing to change" in again.output and (machine.saved_variables(), machine.settings()) == before
        machine.api.pve.access.roles["SwarmMachines"].remove("VM.Audit")
        machine.api.pve.access.entries[:] = [e for e in machine.api.pve.access.entries if e["path"] != "/nodes"]
        golden.check((await machine.findings(before[0]["PROXMOX_VE_API_TOKEN"]))["privileges on /vms"], "VM.Audit")
        third = await machine.setup()
        shown = [line.strip() for line in third.output.splitlines() if line.startswith("  pve")]
        assert shown == [
            'pveum role modify SwarmMachines --append 1 --privs "VM.Audit"',
            "pveum acl modify /nodes --users swarm@pve --roles SwarmDownload",
        ]
        assert await machine.findings(before[0]["PROXMOX_VE_API_TOKEN"]) == {}

    run_on_workstation(scenario)


def test_an_invalid_token_is_created_again(run_on_workstation: Any) -> None:
    """The stored token no longer works: it was removed, or Proxmox VE was reinstalled."""

    async def scenario(machine: Machine) -> None:
        await machine.setup()
        before = machine.saved_variables()["PROXMOX_VE_API_TOKEN"]
        machine.api.pve.access.users["swarm@pve"]["tokens"]["pulumi"]["value"] = "another"
        await machine.setup()
        after = machine.saved_variables()["PROXMOX_VE_API_TOKEN"]
        assert after != before and await machine.findings(after) == {}

    run_on_workstation(scenario)


def test_an_unreachable_image_server_fails_setup_before_the_network_questions(
    run_on_workstation: Any, monkeypatch: pytest.MonkeyPatch
) -> None:
    def unreachable(url: str) -> str:
        raise requests.ConnectionError(f"no way to {url}")

    monkeypatch.setattr("proxmox_swarm.setup.cloud_image._read", unreachable)

    async def scenario(machine: Machine) -> None:
        done = await machine.setup(image=None, vlan=4, subnet=None)
        golden.check(done.exception, "no way to https://cloud.debian.org")

    run_on_workstation(scenario)


@pytest.mark.parametrize(
    ("typed", "more"), [("https://images/a.raw", {}), ("https://images/a.img\nvhd\nraw", {"format": "raw"})]
)
def test_an_invalid_image_url_prompts_again(typed, more, monkeypatch):
    wrong = ['https://images/a"b.raw', "https://images/a.raw.xz", "https://me:secret@images/a.raw"]
    monkeypatch.setattr("sys.stdin", io.StringIO("\n".join([*wrong, typed, "ab" * 64, "2", ""])))
    monkeypatch.setattr(cloud_image, "_read", lambda _: "")
    image = cloud_image.choose(SimpleNamespace(given=lambda _: None, person=True))
    assert image == {"url": typed.split()[0], "sha512": "ab" * 64, "size": 2, **more}


def test_another_workstation_gets_its_own_token(run_on_workstation: Any) -> None:
    """A colleague's workstation, a CI runner or another stack must not replace an existing token."""

    async def scenario(machine: Machine) -> None:
        await machine.setup()
        first = machine.saved_variables()["PROXMOX_VE_API_TOKEN"]
        environment_file("prod").unlink()
        printed = await machine.setup("--print")
        assert "pveum user token add swarm@pve pulumi-2 --privsep 0" in printed.output
        await machine.setup()
        second = machine.saved_variables()["PROXMOX_VE_API_TOKEN"]
        assert second.startswith("swarm@pve!pulumi-2=")
        assert [await machine.findings(token) for token in (first, second)] == [{}, {}]
        await machine.setup()
        assert machine.saved_variables()["PROXMOX_VE_API_TOKEN"] == second

    run_on_workstation(scenario)


def test_a_misspelled_storage_is_reported(run_on_workstation: Any) -> None:
    async def scenario(machine: Machine) -> None:
        await machine.setup()
        file = machine.folder / "Pulumi.prod.yaml"
        file.write_text(file.read_text().replace("datastore: local-lvm", "datastore: local-lmv"))
        again = await machine.setup()
        assert isinstance(again.exception, CommandError) and "WRONG  storage local-lmv of pve02" in again.output
        found = await machine.findings(machine.saved_variables()["PROXMOX_VE_API_TOKEN"])
        golden.check(found["storage local-lmv of pve02"])

    run_on_workstation(scenario)


def test_setup_grants_privileges_on_the_resource_pool(run_on_workstation: Any) -> None:
    """Without the privileges, the provider sees the VMs in no pool and adds them again on every run."""

    async def scenario(machine: Machine) -> None:
        await machine.setup()
        await machine.api.call("POST", "pools", poolid="swarm")
        token = machine.saved_variables()["PROXMOX_VE_API_TOKEN"]
        file = machine.folder / "Pulumi.prod.yaml"
        file.write_text(file.read_text().replace("  swarm:proxmox:\n", "  swarm:proxmox:\n    resourcePool: swarm\n"))
        assert await machine.findings(token) == {"privileges on /pool/swarm": "lacks Pool.Allocate, Pool.Audit"}
        assert await machine.pools(token) == []
        again = await machine.setup()
        assert "pveum acl modify /pool/swarm --users swarm@pve --roles SwarmPool" in again.output
        assert await machine.findings(token) == {}
        assert await machine.pools(token) == ["swarm"]

    run_on_workstation(scenario)


def test_print_shows_the_commands_and_changes_nothing(run_on_workstation: Any) -> None:
    async def scenario(machine: Machine) -> None:
        done = await machine.setup("--print")
        assert done.exit_code == 0, done.output
        assert "pveum user token add swarm@pve pulumi --privsep 0" in done.output
        assert machine.api.pve.state.access.get("roles", {}) == {}

    run_on_workstation(scenario)


@pytest.mark.parametrize(
    ("answers", "expected"),
    [
        ({"password": "wrong"}, []),
        ({"fingerprint": "AB:CD"}, []),
        ({"fingerprint": None}, ["fingerprint:"]),
        ({"vlan": 4, "subnet": None}, ["subnet"]),
        ({"subnet": "192.168.2.77/24"}, ["192.168.2.0/24"]),
        ({"colour": "blue"}, ["colour"]),
        ({"firstAddress": 250}, ["192.168.2.255"]),
        ({"firstAddress": 250, "workers": 8}, ["255"]),
        ({"firstAddress": 1}, ["192.168.2.1", "6"]),
    ],
)
def test_invalid_answers_are_reported_and_no_user_is_created(
    run_on_workstation: Any, answers: dict[str, Any], expected: list[str]
) -> None:
    async def scenario(machine: Machine) -> None:
        done = await machine.setup(**answers)
        assert done.exit_code != 0, done.output
        golden.check(done.exception, *expected, volatile=r"(?:[0-9A-F]{2}:){31}[0-9A-F]{2}")
        assert machine.api.pve.state.access.get("users", {}) == {}

    run_on_workstation(scenario)


@pytest.mark.parametrize("fingerprint", [":".join(["AB"] * 32), None])
def test_an_untrusted_server_gets_no_password(run_on_workstation: Any, fingerprint: str | None) -> None:
    async def scenario(machine: Machine) -> None:
        def log_in() -> None:
            with pytest.raises(ProxmoxError, match=r"(?i)fingerprint|certificate"):
                FirstLogin(f"https://{machine.host}", fingerprint, "root@pam", PASSWORD)

        await asyncio.to_thread(log_in)
        assert machine.api.pve.record.counts["requests"] == 0

    run_on_workstation(scenario)


def test_the_example_answers_file_works(run_on_workstation: Any) -> None:
    answers = yaml.safe_load((Path(__file__).parents[3] / "examples" / "answers.yaml").read_text())
    site_specific = {"host", "fingerprint"}

    async def scenario(machine: Machine) -> None:
        done = await machine.setup(**{key: value for key, value in answers.items() if key not in site_specific})
        assert done.exit_code == 0, f"{done.output}{done.exception}"
        settings = machine.settings()
        (network,) = {(nic.vlan, nic.gateway) for node in settings.nodes.values() for nic in node.nics}
        assert network == (answers["vlan"], answers["gateway"])
        assert [node.memory for node in settings.workers] == [answers["memory"]] * answers["workers"]
        assert settings.managers[0].address == f"192.168.4.{answers['firstAddress']}"

    assert set(answers) >= site_specific
    run_on_workstation(scenario)


@pytest.mark.parametrize(
    ("typed", "endpoint"),
    [
        ("pve01", "https://pve01:8006"),
        (" 192.168.2.11/ ", "https://192.168.2.11:8006"),
        ("https://pve01.home.lan:443/#v1:0:18:4", "https://pve01.home.lan:443"),
        ("fd00::11", "https://[fd00::11]:8006"),
        ("[fd00::11]:8007", "https://[fd00::11]:8007"),
    ],
)
def test_common_host_notations_are_converted_to_an_endpoint(typed: str, endpoint: str) -> None:
    assert endpoint_of(typed) == endpoint


def test_a_key_with_a_passphrase_requires_an_agent(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv("SSH_AUTH_SOCK", raising=False)
    monkeypatch.setenv("HOME", str(tmp_path))
    (tmp_path / ".ssh").mkdir()
    words = ["ssh-keygen", "-q", "-t", "ed25519", "-f", str(tmp_path / ".ssh" / "id_ed25519"), "-N"]
    subprocess.run([*words, "a phrase"], check=True)
    with pytest.raises(CommandError, match="ssh-add"):
        ssh_access.candidates({})


def test_an_ssh_key_is_generated_if_none_exists(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv("SSH_AUTH_SOCK", raising=False)
    monkeypatch.setenv("HOME", str(tmp_path))
    (key,) = ssh_access.candidates({})
    assert key.public.startswith("ssh-ed25519 ") and mode(key.file) == 0o600


def test_the_newest_dated_image_is_chosen_with_its_digest(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    digest = "0f" * 64
    pages = {
        "https://images/": '<a href="20260914-2601/"> <a href="20261201-2700/"> <a href="latest/">',
        "https://images/20261201-2700/SHA512SUMS": f"{'11' * 64}  debian-13-generic-amd64.qcow2\n"
        f"{digest}  debian-13-genericcloud-amd64-20261201-2700.qcow2\n",
    }
    monkeypatch.setattr("proxmox_swarm.setup.cloud_image._read", pages.__getitem__)
    assert newest("https://images/") == {
        "url": "https://images/20261201-2700/debian-13-genericcloud-amd64-20261201-2700.qcow2",
        "sha512": digest,
        "size": 3,
    }


@pytest.mark.parametrize("in_lab", [True, False])
def test_nodes_pull_from_the_lab_registry_only_in_the_lab(run_on_workstation, monkeypatch, in_lab):
    monkeypatch.setattr("proxmox_swarm.setup.wizard.hints", SimpleNamespace(**vars(hints) | {"in_lab": lambda: in_lab}))
    lab_docker = yaml.safe_load((Path(__file__).parents[3] / "Pulumi.lab.yaml").read_text())["config"]["swarm:docker"]
    daemon = {key: lab_docker["daemon"][key] for key in ("insecure-registries", "registry-mirrors")}

    async def scenario(machine: Machine) -> None:
        done = await machine.setup()
        assert done.exit_code == 0, done.output
        written = top_level(Path("Pulumi.prod.yaml"))["config"]
        assert written.get("swarm:docker") == ({"daemon": daemon} if in_lab else None)
        assert ("`lab images " in done.output) == in_lab

    run_on_workstation(scenario)
