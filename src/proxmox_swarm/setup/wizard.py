"""The steps of ``setup``: log in, propose settings, create a token, store the credentials and check them."""

from __future__ import annotations

import contextlib
import os
import sys
from collections.abc import Sequence
from pathlib import Path

import yaml

from proxmox_swarm.common import hints, manual
from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.common.finding import format_finding
from proxmox_swarm.common.lab_directory import LAB_REGISTRY
from proxmox_swarm.common.plural import counted
from proxmox_swarm.proxmox import preflight
from proxmox_swarm.proxmox.api import first_login
from proxmox_swarm.proxmox.doctor import check_version
from proxmox_swarm.proxmox.grants import USER, Change, changes, new_token
from proxmox_swarm.proxmox.shell import Shell
from proxmox_swarm.proxmox.survey import Survey, survey_cluster
from proxmox_swarm.runner.backend import create_stack, data_home, has_backend, make_backend, require_backend_of_existing
from proxmox_swarm.runner.declared import require_in_file
from proxmox_swarm.runner.environment import (
    environment_file,
    has_proxmox_credentials,
    save_variables,
    stored_variables,
    use_environment,
)
from proxmox_swarm.runner.project_file import has_only_hosts
from proxmox_swarm.runner.stack_settings import project_name, read_settings
from proxmox_swarm.settings import SettingsError, load
from proxmox_swarm.setup import (
    cloud_image,
    credentials,
    endpoints,
    host_stack,
    network,
    placement,
    proposal,
    ssh_access,
)
from proxmox_swarm.setup.answers import Answers, say
from proxmox_swarm.setup.login import log_in
from proxmox_swarm.setup.new_stack import example_stacks, has_own_settings, own_settings, require_replaceable


def set_up(stack: str, answers: Path | None, *, print_only: bool) -> None:
    """Write a stack's settings and credentials. With ``print_only``, print the Proxmox VE changes instead of making them."""
    if stack == hints.LAB:
        raise CommandError(
            f"the lab needs no setup: run `{hints.for_lab('up')}`. For your own Proxmox VE, run `proxmox-swarm setup "
            "--stack prod`"
        )
    require_in_file(Path.cwd(), stack, f"Create an API token as {manual.page('install')} describes")
    if not print_only:
        require_backend_of_existing(stack, Path.cwd())
    given = Answers(answers)
    if has_only_hosts(Path.cwd(), stack):
        _set_up_existing_hosts(stack, given)
        return
    _trust_saved_ca(stack)
    login = log_in(given, _known_host(stack))
    found = survey_cluster(login.read)
    _report_survey(found)
    authorities = dict.fromkeys(pem for host in found.hosts for pem in host.authorities)
    bundle = credentials.bundle(authorities)
    key = _settings_and_key(stack, found, login, bundle, given, change=not print_only)
    settings = read_settings(Path.cwd(), stack)

    required_changes = [*changes(settings, found.version, login.read)]
    if not print_only:
        _apply(login, required_changes, given)
    stored_token = stored_variables(stack).get("PROXMOX_VE_API_TOKEN", "")
    if print_only or not (stored_token.startswith(f"{USER}!") and login.accepts(stored_token)):
        token = _token(login, required_changes, given, printed=print_only)
        save_variables(stack, {"PROXMOX_VE_API_TOKEN": token} if token else {})
    trusted = str(credentials.save_bundle(stack, bundle))
    say(f"credentials  {save_variables(stack, {**key.variables(), 'SSL_CERT_FILE': trusted})}")
    if os.environ.get("SSL_CERT_FILE", trusted) != trusted and not hints.in_lab():
        say(f"to do        unset SSL_CERT_FILE in your shell: it overrides {trusted}, which contains the cluster's CA")
    for command in credentials.keychain_commands(stack, authorities):
        say(f"to do        let Pulumi trust the cluster's certificates: `{command}`")
    use_environment(stack, os.environ)
    question = _local_state_question()
    if has_proxmox_credentials(os.environ) and not has_backend(Path.cwd(), os.environ) and given.agree(question):
        make_backend(stack)
    if has_backend(Path.cwd(), os.environ):
        create_stack(stack, say)
    if print_only and not token:
        say(
            "next: run these commands on a Proxmox VE host, add PROXMOX_VE_API_TOKEN to the credentials file, then "
            f"run `{hints.command(stack, 'doctor')}`"
        )
        return
    _check(stack, given)
    if hints.in_lab():
        say(
            f"to do        add each image of your Docker stacks to the lab's registry: `{hints.lab_program()} images IMAGE`"
        )
    say(f"next: `{hints.up(stack)}`")


def _trust_saved_ca(stack: str) -> None:
    """Trust the CA that an earlier run saved, so that the user compares the fingerprint only once."""
    saved = stored_variables(stack).get("SSL_CERT_FILE")
    if saved and Path(saved).is_file():
        os.environ.setdefault("SSL_CERT_FILE", saved)


def _known_host(stack: str) -> str | None:
    """Return the first endpoint in the stack's settings, or None if there are no valid settings yet."""
    if has_own_settings(Path(f"Pulumi.{stack}.yaml")):
        with contextlib.suppress(CommandError):  # the error is reported later, when the settings are used
            return next(iter(read_settings(Path.cwd(), stack).proxmox.endpoints), None)
    return None


def _set_up_existing_hosts(stack: str, given: Answers) -> None:
    """Set up a stack that has only existing hosts, and therefore needs only a backend. Raises CommandError."""
    read_settings(Path.cwd(), stack)
    say(
        f"settings     Pulumi.{stack}.yaml has only existing hosts. To add VMs: "
        f"{manual.page('hosts#add-vms-to-a-swarm-of-existing-hosts')}"
    )
    use_environment(stack, os.environ)
    if not (has_backend(Path.cwd(), os.environ) or given.agree(_local_state_question())):
        raise CommandError(
            f"nothing was written. Set PULUMI_BACKEND_URL in {environment_file(stack)}, then run `setup` again"
        )
    host_stack.prepare_stack(stack, say)
    say(f"next: `{hints.up(stack)}`")


def _local_state_question() -> str:
    return f"Store the Pulumi state on this computer, in {data_home()}?"


def _settings_and_key(
    stack: str, found: Survey, login: first_login.FirstLogin, bundle: str, given: Answers, *, change: bool
) -> ssh_access.Key:
    """Set up SSH access to the hosts, write the stack file unless it is already customized, and return the key."""
    file = Path(f"Pulumi.{stack}.yaml")
    if settings := own_settings(stack):
        say(f"settings     keeping the existing {file}")
        declared = [Shell.of(settings, h.name, login.read) for h in found.hosts if h.name in settings.proxmox.hosts]
        servers = [(shell.address, shell.port) for shell in declared]
    else:
        found, usable = endpoints.find_reachable(found, login.endpoint, bundle)
        servers = [(host.address, 22) for host in found.hosts]
    key = ssh_access.choose_key(stored_variables(stack), servers[:1])
    shells = ssh_access.open_hosts([Shell(*server, key.login()) for server in servers], given, change=change)
    if settings is None:
        _propose(file, found, usable, given, key.public, next(iter(shells), None))
    return key


def _check(stack: str, given: Answers) -> None:
    """Run the preflight checks of `up` with the stored credentials. Raises CommandError if `up` would fail."""
    while True:
        found = [*preflight.checks(read_settings(Path.cwd(), stack), hints.command(stack, "setup"))]
        for finding in found:
            if finding.problem:
                say(format_finding(finding))
        failed = sum(finding.blocks for finding in found)
        say(f"checked      {counted(found, 'requirement')} of `up`: {failed} failed")
        if not failed:
            return
        if not (given.person and given.agree("Fix the problems above. Check again?")):
            raise CommandError(
                "the settings and credentials were written, but `up` would fail. Fix the problems above, then run "
                f"`{hints.command(stack, 'doctor')}` to check again"
            )


def _report_survey(found: Survey) -> None:
    """Print the hosts. Raises CommandError for a cluster that cannot be used."""
    if (version := check_version(found.version)).problem:
        raise CommandError(f"{version.what} is {version.problem}: {version.fix}. Nothing was written or changed")
    for host in found.hosts:
        say(
            f"found        {host.name} ({host.address}): {host.free:.0f} GiB of memory free; "
            + ", ".join(f"{storage.name} {storage.free:.0f} GiB" for storage in host.storages)
            + "".join(f", {name} offline" for name in host.offline)
        )
    for name, why in found.missing.items():
        say(f"skipped      {name}: {why}")
    if not found.hosts:
        raise CommandError("no host of this Proxmox VE cluster is online")


def _propose(
    file: Path, found: Survey, usable: Sequence[str], given: Answers, public_key: str, shell: Shell | None
) -> None:
    """Show settings that fit the cluster, and write them after confirmation."""
    places, unsuitable = placement.places(found.hosts)
    for name, why in unsuitable.items():
        say(f"skipped      {name}: {why}")
    chosen = placement.layout(places)
    image = cloud_image.choose(given)
    managers = len(chosen.managers)
    say(f"managers     {managers}, on {', '.join(place.host.name for place in chosen.managers)}")
    workers = given.number("workers", len(chosen.workers))
    memory = given.memory(placement.worker_memory(chosen, workers)) if workers else 0
    net = network.ask(found, [place.host for place in places], given, managers + workers, shell)
    mirror = LAB_REGISTRY if hints.in_lab() else None
    text = proposal.settings_text(
        found,
        places,
        chosen,
        net,
        image,
        public_key,
        workers,
        memory,
        usable,
        example_stacks(),
        mirror,
        project=project_name(Path.cwd()),
    )
    say(f"\n{text}")
    if managers < 3:
        say(
            f"The swarm will have one manager, on {chosen.managers[0].host.name}, because three managers need three "
            "hosts with free capacity. While that host is offline, tasks on other hosts keep running, but the "
            "swarm cannot be changed."
        )
    for problem in placement.overcommitted(chosen, workers, memory):
        say(f"warning      {problem}. Consider fewer workers, or less memory for each")
    if skipped := [*found.missing, *unsuitable]:
        say(
            f"{', '.join(skipped)} will have no nodes. To change that, fix the problems above, rename {file}, "
            "and run `setup` again before the first `up`."
        )
    _require_valid(text, file)
    if not given.agree(f"Write these settings to {file}? You can edit them before `up`"):
        raise CommandError("nothing was written or changed")
    require_replaceable(file)
    file.write_text(text)


def _require_valid(text: str, file: Path) -> None:
    """Raise CommandError if the answers produce invalid settings, before anything is written."""
    config = {key.partition(":")[2]: value for key, value in yaml.safe_load(text)["config"].items()}
    try:
        load(config, project=project_name(Path.cwd()), stack=file.stem.removeprefix("Pulumi."), base=file.parent)
    except SettingsError as error:
        raise CommandError(
            "these answers produce invalid settings. Nothing was written or changed", str(error)
        ) from None


def _apply(login: first_login.FirstLogin, required_changes: Sequence[Change], given: Answers) -> None:
    """Show the changes to Proxmox VE, and make them after confirmation."""
    if not required_changes:
        say("Proxmox VE   nothing to change")
        return
    say("`setup` will change Proxmox VE in the same way as these commands:")
    for change in required_changes:
        say(f"  {change.command}")
    if not given.agree("Make these changes?"):
        raise CommandError("nothing was changed on Proxmox VE. To run the commands yourself, use --print")
    for change in required_changes:
        login.change(change.method, change.path, change.parameters)


def _token(login: first_login.FirstLogin, required_changes: Sequence[Change], given: Answers, *, printed: bool) -> str:
    """Create an API token and return it with its secret, which Proxmox VE shows only once.

    With ``printed``, print the commands instead and ask for the secret. Return "" if the user gives none.
    """
    name, create_token = new_token(login.read)
    if printed:
        for change in required_changes:
            sys.stdout.write(f"{change.command}\n")
        sys.stdout.write(f"{create_token.command}\n")
        secret = given.secret("Token value that the last command prints") if given.person else ""
        return f"{name}={secret}" if secret else ""
    return f"{name}={login.change(create_token.method, create_token.path, create_token.parameters)['value']}"
