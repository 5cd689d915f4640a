"""`setup` and `doctor` check the prerequisites of `up` on sites with faults."""

from __future__ import annotations

import asyncio
import shutil
import subprocess
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import asyncssh
import pytest

from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.lab.pve.faults import Fault
from proxmox_swarm.lab.pve.rights import totp
from proxmox_swarm.project import new_project
from proxmox_swarm.proxmox.api.connection import LoginRefused
from proxmox_swarm.proxmox.shell import Shell
from proxmox_swarm.runner.environment import environment_file
from proxmox_swarm.setup import ssh_access
from tests.unit.setup.workstation import IMAGE, PASSWORD, Machine

VLAN = {"vlan": 4, "subnet": "192.168.4.0/24", "gateway": "192.168.4.1"}


def succeeded(done: Any) -> None:
    assert done.exit_code == 0, f"{done.output}{done.exception!r}"


def marked(done: Any, mark: str) -> list[str]:
    """The subjects of the output lines with this mark."""
    return [line[7:].partition(": ")[0] for line in done.output.splitlines() if line.startswith(f"{mark:<6} ")]


def test_setup_accepts_a_password_from_the_environment(
    run_on_workstation: Any, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("PROXMOX_VE_PASSWORD", PASSWORD)

    async def scenario(machine: Machine) -> None:
        succeeded(await machine.setup(password=None))
        assert "PULUMI_BACKEND_URL" in machine.saved_variables()
        succeeded(await machine.doctor())

    run_on_workstation(scenario)


def test_a_refused_key_fails_setup_and_doctor(run_on_workstation: Any) -> None:
    async def scenario(machine: Machine) -> None:
        machine.api.pve.faults.add(Fault("ssh-refused", host="pve02"))
        for done in (await machine.setup(), await machine.doctor()):
            assert (done.exit_code, marked(done, "WRONG")) == (1, ["SSH to pve02"]), done.output
            assert f"ssh-copy-id -i {Path.home()}/.ssh/id_ed25519 root@127.0.0.2" in done.output
        machine.api.pve.faults.clear()
        succeeded(await machine.doctor())

    run_on_workstation(scenario)


def test_the_key_that_the_hosts_accept_is_kept_and_no_other_is_tried(run_on_workstation: Any) -> None:
    async def scenario(machine: Machine) -> None:
        accepted, other = Path.home() / ".ssh" / "id_ecdsa", asyncssh.generate_private_key("ecdsa-sha2-nistp256")
        accepted.touch(0o600)
        other.write_private_key(accepted)
        usual, machine.ssh.authorized = machine.ssh.authorized, [other.convert_to_public()]
        succeeded(await machine.setup())
        assert machine.saved_variables()["PROXMOX_SWARM_SSH_KEY"] == str(accepted)
        machine.ssh.authorized = usual  # plain ssh would get in with id_ed25519; the provider does not
        assert len(marked(await machine.doctor(), "WRONG")) == 3

    run_on_workstation(scenario)


def test_an_agent_is_used_as_the_provider_uses_it(
    run_on_workstation: Any, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def scenario(machine: Machine) -> None:
        monkeypatch.setenv("SSH_AUTH_SOCK", str(tmp_path / "agent"))
        await asyncio.to_thread(subprocess.run, ["ssh-add", "-q", Path.home() / ".ssh" / "id_ed25519"], check=True)
        succeeded(await machine.setup())
        assert machine.saved_variables()["PROXMOX_VE_SSH_AGENT"] == "true"
        agent.terminate()
        agent.wait()
        assert len(marked(await machine.doctor(), "WRONG")) == 3

    with subprocess.Popen(["ssh-agent", "-D", "-a", "agent"], cwd=tmp_path, stdout=subprocess.PIPE) as agent:
        try:
            agent.stdout.readline()
            run_on_workstation(scenario)
        finally:
            agent.terminate()


def test_a_changed_host_key_is_an_error_and_an_unknown_key_is_a_note(run_on_workstation: Any) -> None:
    async def scenario(machine: Machine) -> None:
        await machine.setup()
        other = asyncssh.generate_private_key("ssh-ed25519").export_public_key().decode()
        (Path.home() / ".ssh" / "known_hosts").write_text(f"127.0.0.2 {other}")
        done = await machine.doctor()
        assert marked(done, "WRONG") == ["SSH to pve02"] and "ssh-keygen -R 127.0.0.2" in done.output
        assert marked(done, "note") == ["host key of pve01", "host key of pve03"]

    run_on_workstation(scenario)


def test_a_stale_address_is_replaced_by_the_one_that_works(run_on_workstation: Any) -> None:
    """The first host is known by the address that was typed, the second by a name in its certificate, the third by its
    bridge's. The second's former address now belongs to the first.
    """

    async def scenario(machine: Machine) -> None:
        machine.api.pve.faults.add(Fault("stale-address"))
        machine.routes |= {"pve02.lab": "pve02", "127.0.0.202": "pve01"}
        del machine.routes["127.0.0.2"]
        succeeded(await machine.setup())
        proxmox = machine.settings().proxmox
        assert [host.ssh[0] for host in proxmox.hosts.values()] == ["127.0.0.1", "pve02.lab", "127.0.0.3"]
        assert proxmox.endpoints == ["https://127.0.0.1:8006", "https://pve02.lab:8006", "https://127.0.0.3:8006"]

    run_on_workstation(scenario)


def test_an_endpoint_with_a_stale_certificate_is_left_out(run_on_workstation: Any) -> None:
    async def scenario(machine: Machine) -> None:
        machine.api.pve.faults.add(Fault("stale-certificate", host="pve01"))
        done = await machine.setup()
        succeeded(done)
        assert machine.settings().proxmox.endpoints == ["https://127.0.0.2:8006", "https://127.0.0.3:8006"]
        assert "pvecm updatecerts --force" in done.output

    run_on_workstation(scenario)


def test_with_only_stale_certificates_setup_fails_until_they_are_renewed(run_on_workstation: Any) -> None:
    async def scenario(machine: Machine) -> None:
        machine.api.pve.faults.add(Fault("stale-certificate"))
        done = await machine.setup()
        assert isinstance(done.exception, CommandError) and "pvecm updatecerts --force" in done.output
        assert machine.settings().proxmox.endpoints == ["https://127.0.0.1:8006"]
        machine.api.pve.faults.clear()
        succeeded(await machine.doctor())

    run_on_workstation(scenario)


@pytest.mark.parametrize(
    ("inherited", "proposed"),
    [("100.100.100.100", ["192.168.2.1"]), ("127.0.0.1 9.9.9.9", ["9.9.9.9"]), ("192.168.2.4", None)],
)
def test_name_servers_are_proposed_if_those_of_the_hosts_are_unreachable(
    inherited: str, proposed: list[str] | None, run_on_workstation: Any
) -> None:
    async def scenario(machine: Machine) -> None:
        machine.api.pve.faults.add(Fault("name-servers", value=inherited))
        succeeded(await machine.setup())
        dns = machine.settings().os.dns
        assert (dns and [str(server) for server in dns.servers]) == proposed

    run_on_workstation(scenario)


@pytest.mark.parametrize(
    ("fault", "mark", "what", "named"),
    [
        (Fault("name-servers", host="pve02"), "WRONG", "name servers of pve02", "100.100.100.100"),
        (Fault("name-servers", host="pve02", value="100.64.1.1"), "note", "name servers of pve02", "100.64.1.1"),
        (Fault("storage-offline", host="pve03"), "note", "other storages of pve03", "nas"),
        (Fault("address-taken", value="192.168.4.31"), "WRONG", "addresses of the new nodes on pve02", "192.168.4.31"),
        (Fault("bridge-vids", host="pve01"), "WRONG", "bridge vmbr0 of pve01", "bridge-vids 100-199 4"),
        (Fault("stale-certificate", host="pve03"), "WRONG", "API at https://127.0.0.3:8006", "updatecerts"),
    ],
    ids=lambda value: value.kind if isinstance(value, Fault) else "",
)
def test_doctor_reports_a_fault_using_the_token_from_setup(
    fault: Fault, mark: str, what: str, named: str, run_on_workstation: Any
) -> None:
    async def scenario(machine: Machine) -> None:
        succeeded(await machine.setup(**VLAN, workers=0))
        machine.api.pve.faults.add(fault)
        done = await machine.doctor()
        assert (marked(done, mark), done.exit_code) == ([what], mark == "WRONG"), done.output
        assert named in done.output

    run_on_workstation(scenario)


def test_an_offline_host_is_reported_once(run_on_workstation: Any) -> None:
    async def scenario(machine: Machine) -> None:
        await machine.setup()
        machine.api.pve.faults.add(Fault("host-down", host="pve03"))
        await machine.ssh.shut("pve03")
        assert marked(await machine.doctor(), "WRONG") == ["host pve03"]

    run_on_workstation(scenario)


def test_without_backend_or_api_ssh_is_still_checked(run_on_workstation: Any) -> None:
    async def scenario(machine: Machine) -> None:
        await machine.setup()
        file = environment_file("prod")
        file.write_text("".join(line for line in file.read_text().splitlines(True) if "PULUMI_" not in line))
        machine.api.pve.faults.add(Fault("api-down"))
        done = await machine.doctor()
        assert {"Pulumi's backend", "Proxmox VE API"} < set(marked(done, "WRONG"))
        assert "SSH to pve03" in marked(done, "ok")

    run_on_workstation(scenario)


def test_a_tagged_network_on_a_plain_bridge_is_accepted(run_on_workstation: Any) -> None:
    async def scenario(machine: Machine) -> None:
        machine.api.pve.faults.add(Fault("plain-bridge"))
        succeeded(await machine.setup(**VLAN))

    run_on_workstation(scenario)


@pytest.mark.parametrize(
    ("fault", "answers", "named"),
    [
        (Fault("version"), {}, "8.3.2"),
        (Fault("bridge-vids", host="pve02"), VLAN, "bridge-vids 100-199 4"),
        (Fault("totp"), {}, "PROXMOX_VE_OTP"),
        (Fault("address-taken", value="192.168.2.42"), {"firstAddress": 40}, "192.168.2.42"),
        (Fault("plain-bridge"), {"firstAddress": 40, "dhcp": "20-200"}, "192.168.2.40"),
    ],
    ids=["old version", "VLAN not allowed", "no code", "silent device", "DHCP range"],
)
def test_blocking_problems_are_refused_before_any_change(
    fault: Fault, answers: dict[str, Any], named: str, run_on_workstation: Any
) -> None:
    async def scenario(machine: Machine) -> None:
        machine.api.pve.faults.add(fault)
        done = await machine.setup(**answers)
        assert isinstance(done.exception, CommandError) and named in str(done.exception), done.output
        assert not machine.api.pve.access.users and not (machine.folder / "Pulumi.prod.yaml").exists()

    run_on_workstation(scenario)


def test_setup_works_on_version_8_4_with_totp(run_on_workstation: Any) -> None:
    async def scenario(machine: Machine) -> None:
        machine.api.pve.power.pve_version = "8.4"
        machine.api.pve.faults.add(Fault("totp"))
        succeeded(await machine.setup(totp=totp.code()))
        assert "VM.Monitor" in machine.api.pve.access.roles["SwarmMachines"]

    run_on_workstation(scenario)


@pytest.mark.parametrize("dhcp", ["20-200", "192.168.2.20 - 192.168.2.99, 100-200"])
def test_the_proposal_avoids_the_dhcp_range_and_silent_devices(dhcp: str, run_on_workstation: Any) -> None:
    async def scenario(machine: Machine) -> None:
        machine.api.pve.faults.add(Fault("address-taken", value="192.168.2.203"))
        succeeded(await machine.setup(dhcp=dhcp))
        assert machine.settings().managers[0].address == "192.168.2.204"

    run_on_workstation(scenario)


def test_each_new_stack_gets_distinct_mac_addresses(run_on_workstation: Any) -> None:
    async def scenario(machine: Machine) -> None:
        macs = []
        for is_new in (True, False, True):
            if is_new:
                (machine.folder / "Pulumi.prod.yaml").unlink(missing_ok=True)
            await machine.setup(workers=0)
            macs.append(machine.settings().managers[0].nics[0].mac)
        assert macs[0] == macs[1] != macs[2]

    run_on_workstation(scenario)


def test_setup_prompts_again_after_each_invalid_answer(
    run_on_workstation: Any, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("proxmox_swarm.lab.pve.server.UNAUTHORIZED_DELAY", 0)
    known_hosts = Path.home() / ".ssh" / "known_hosts"

    async def scenario(machine: Machine) -> None:
        machine.api.pve.faults.add(Fault("totp"))
        known_hosts.write_text("# no line feed")
        done = await machine.setup_interactive(
            *("a..b", "127.0.0.77", "127.0.0.1", "y"),  # host, fingerprint
            *("", "wrong", "", PASSWORD, totp.code(0), totp.code()),
            *("y", "y", "y"),  # host keys
            *("ftp://a", IMAGE["url"], "12", IMAGE["sha512"], ""),  # Debian's server is unreachable
            *("-1", "0"),  # workers
            *("5000", "4", "192.168.4.7/24", "192.168.4.0/24", "192.168.5.1", "192.168.4.1"),
            *("200-20", "20-200", "100", ""),  # DHCP range, first address
            *("y", "y", "y"),  # settings, changes, backend
        )
        succeeded(done)
        assert [node.address for node in machine.settings().nodes.values()] == [
            f"192.168.4.{n}" for n in (201, 202, 203)
        ]
        assert marked(await machine.doctor(), "note") == [], "the host keys are pinned"

    run_on_workstation(scenario)


def test_a_refused_key_is_copied_and_tried_again(run_on_workstation: Any, monkeypatch: pytest.MonkeyPatch) -> None:
    """The first ssh-copy-id fails, as after a wrong password."""
    key = Path.home() / ".ssh" / "id_ed25519"

    async def scenario(machine: Machine) -> None:
        copies = []

        def copy(command: list[str], **_: Any) -> None:
            copies.append(command)
            if len(copies) == 2:
                machine.api.pve.faults.clear()

        machine.api.pve.faults.add(Fault("ssh-refused"))
        monkeypatch.setattr(ssh_access.subprocess, "run", copy)
        shell = Shell("127.0.0.1", 22, ssh_access.Key("root", "", key).login())
        person = SimpleNamespace(person=True, agree=lambda _: True)
        assert await asyncio.to_thread(ssh_access.open_hosts, [shell], person, change=False) == [] == copies
        assert await asyncio.to_thread(ssh_access.open_hosts, [shell], person, change=True) == [shell]
        assert copies == [["ssh-copy-id", "-i", str(key), "root@127.0.0.1"]] * 2

    run_on_workstation(scenario)


def test_a_wrong_code_is_not_reported_as_a_wrong_password(run_on_workstation: Any) -> None:
    async def scenario(machine: Machine) -> None:
        machine.api.pve.faults.add(Fault("totp"))
        done = await machine.setup(totp=totp.code(0))
        assert isinstance(done.exception, LoginRefused) and "TOTP" in str(done.exception)

    run_on_workstation(scenario)


def test_a_bridge_that_the_token_cannot_see_is_not_reported_as_missing(run_on_workstation: Any) -> None:
    async def scenario(machine: Machine) -> None:
        await machine.setup()
        entries = machine.api.pve.access.entries
        entries[:] = [entry for entry in entries if entry["roleid"] != "SwarmNetwork"]
        _, _, after = (await machine.doctor()).output.partition("WRONG  bridge vmbr0 of pve01")
        assert "proxmox-swarm setup" in after.splitlines()[1]
        succeeded(await machine.setup())

    run_on_workstation(scenario)


def test_a_second_run_asks_only_for_the_login(run_on_workstation: Any) -> None:
    async def scenario(machine: Machine) -> None:
        succeeded(await machine.setup())
        succeeded(await machine.setup_interactive("", "", PASSWORD))  # the host, the user

    run_on_workstation(scenario)


def test_a_new_stack_runs_the_first_docker_stack_and_has_its_own_account(run_on_workstation: Any) -> None:
    async def scenario(machine: Machine) -> None:
        shutil.copytree(new_project.FILES / "stacks", machine.folder / "stacks")
        succeeded(await machine.setup())
        assert (list(machine.settings().stacks), machine.settings().access.user) == (["web"], "swarm")
        assert machine.settings().cluster.keep_old_versions == 1

    run_on_workstation(scenario)
