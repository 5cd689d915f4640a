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
from proxmox_swarm.proxmox import preflight
from proxmox_swarm.proxmox.api import first_login
from proxmox_swarm.proxmox.doctor import check_version
from proxmox_swarm.proxmox.grants import USER, Change, changes, new_token
from proxmox_swarm.proxmox.shell import Shell
from proxmox_swarm.proxmox.survey import Survey, look_around
from proxmox_swarm.runner.backend import create_stack, data_home, has_backend, make_backend
from proxmox_swarm.runner.environment import environment_file, has_proxmox_credentials, save_variables, use_environment
from proxmox_swarm.runner.project_file import has_only_hosts
from proxmox_swarm.runner.stack_settings import read_settings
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
from proxmox_swarm.setup.new_stack import first_stacks, has_own_settings


def set_up(stack: str, answers: Path | None, *, print_only: bool) -> None:
    """Write a stack's settings and credentials. With ``print_only``, print the Proxmox VE changes instead of making them."""
    if stack == hints.LAB:
        raise CommandError(
            "the lab sets itself up: `make up`. For your own Proxmox VE: `proxmox-swarm setup --stack prod`"
        )
    given = Answers(answers)
    if has_only_hosts(Path.cwd(), stack):
        _without_proxmox(stack, given)
        return
    _trust_as_before(stack)
    login = log_in(given, _known_host(stack))
    found = look_around(login.read)
    _report_survey(found)
    authorities = dict.fromkeys(pem for host in found.hosts for pem in host.authorities)
    bundle = credentials.bundle(authorities)
    key = _settings_and_key(stack, found, login, bundle, given, change=not print_only)
    settings = read_settings(Path.cwd(), stack)

    wanted = [*changes(settings, found.version, login.read)]
    if not print_only:
        _apply(login, wanted, given)
    has_token = credentials.stored(stack).get("PROXMOX_VE_API_TOKEN", "") or ""
    if print_only or not (has_token.startswith(f"{USER}!") and login.accepts(has_token)):
        token = _token(login, wanted, given, printed=print_only)
        save_variables(stack, {"PROXMOX_VE_API_TOKEN": token} if token else {})
    trusted = str(credentials.save_bundle(stack, bundle))
    say(f"credentials  {save_variables(stack, {**key.variables(), 'SSL_CERT_FILE': trusted})}")
    if os.environ.get("SSL_CERT_FILE", trusted) != trusted and not hints.in_lab():
        say(f"to do        unset SSL_CERT_FILE: your shell's comes before {trusted}, which has the cluster's authority")
    for command in credentials.keychain_commands(stack, authorities):
        say(f"to do        let Pulumi trust the cluster's certificates: `{command}`")
    use_environment(stack, os.environ)
    where = _keep_state_here()
    if has_proxmox_credentials(os.environ) and not has_backend(Path.cwd(), os.environ) and given.agree(where):
        make_backend(stack)
    if has_backend(Path.cwd(), os.environ):
        create_stack(stack, say)
    if print_only and not token:
        say(
            f"next: type these commands, add PROXMOX_VE_API_TOKEN to the credentials, then `{hints.command(stack, 'doctor')}`"
        )
        return
    _check(stack, given)
    say(f"next: `{hints.up(stack)}`")


def _trust_as_before(stack: str) -> None:
    """Trust the authority that an earlier run has saved, so that its fingerprint is compared only once."""
    saved = credentials.stored(stack).get("SSL_CERT_FILE")
    if saved and Path(saved).is_file():
        os.environ.setdefault("SSL_CERT_FILE", saved)


def _known_host(stack: str) -> str | None:
    """The first endpoint in the stack's own settings."""
    if has_own_settings(Path(f"Pulumi.{stack}.yaml")):
        with contextlib.suppress(CommandError):  # reported when the settings are used
            return next(iter(read_settings(Path.cwd(), stack).proxmox.endpoints), None)
    return None


def _without_proxmox(stack: str, given: Answers) -> None:
    """A stack of existing hosts needs only a backend. Raises CommandError."""
    read_settings(Path.cwd(), stack)
    say(
        f"settings     Pulumi.{stack}.yaml has only existing hosts. To add VMs: {manual.page('hosts#hosts-beside-vms')}"
    )
    use_environment(stack, os.environ)
    if not (has_backend(Path.cwd(), os.environ) or given.agree(_keep_state_here())):
        raise CommandError(
            f"nothing was written. Set PULUMI_BACKEND_URL in {environment_file(stack)}, then run this again"
        )
    host_stack.prepare_stack(stack, say)
    say(f"next: `{hints.up(stack)}`")


def _keep_state_here() -> str:
    return f"Keep Pulumi's state on this machine, under {data_home()}?"


def _settings_and_key(
    stack: str, found: Survey, login: first_login.FirstLogin, bundle: str, given: Answers, *, change: bool
) -> ssh_access.Key:
    """Get SSH access to the hosts, and write the stack's settings unless it has its own."""
    file = Path(f"Pulumi.{stack}.yaml")
    if is_kept := has_own_settings(file):
        say(f"settings     {file} is kept as it is")
        settings = read_settings(Path.cwd(), stack)
        declared = [Shell.of(settings, h.name, login.read) for h in found.hosts if h.name in settings.proxmox.hosts]
        servers = [(shell.address, shell.port) for shell in declared]
    else:
        found, usable = endpoints.find_reachable(found, login.endpoint, bundle)
        servers = [(host.address, 22) for host in found.hosts]
    key = ssh_access.choose_key(credentials.stored(stack), servers[:1])
    shells = ssh_access.open_hosts([Shell(*server, key.login()) for server in servers], given, change=change)
    if not is_kept:
        _propose(file, found, usable, given, key.public, next(iter(shells), None))
    return key


def _check(stack: str, given: Answers) -> None:
    """Try what `up` will use, with the credentials that it will have. Raises CommandError."""
    while True:
        found = [*preflight.checks(read_settings(Path.cwd(), stack), hints.command(stack, "setup"))]
        for finding in found:
            if finding.problem:
                say(format_finding(finding))
        wrong = sum(finding.blocks for finding in found)
        say(f"checked      {len(found)} things that `up` will use: {wrong} wrong")
        if not wrong:
            return
        if not (given.person and given.agree("Check again, once you have fixed that?")):
            raise CommandError(
                "the settings and credentials are written, but `up` would fail. Fix what is marked WRONG; "
                f"`{hints.command(stack, 'doctor')}` checks again"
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
        say(f"left out     {name}: {why}")
    if not found.hosts:
        raise CommandError("no host of this cluster is online")


def _propose(
    file: Path, found: Survey, usable: Sequence[str], given: Answers, public_key: str, shell: Shell | None
) -> None:
    """Show settings that fit the cluster, and write them after confirmation."""
    places, unfit = placement.places(found.hosts)
    for name, why in unfit.items():
        say(f"left out     {name}: {why}")
    chosen = placement.layout(places)
    image = cloud_image.choose(given)
    managers = len(chosen.managers)
    say(f"managers     {managers}, on {', '.join(place.host.name for place in chosen.managers)}")
    workers = given.number("workers", len(chosen.workers))
    memory = given.memory(placement.worker_memory(chosen, workers)) if workers else 0
    net = network.ask(found, [place.host for place in places], given, managers + workers, shell)
    text = proposal.settings_text(
        found, places, chosen, net, image, public_key, workers, memory, usable, first_stacks()
    )
    say(f"\n{text}")
    if managers < 3:
        say(
            f"One manager, on {chosen.managers[0].host.name}: three need three hosts with room. While that host is off, the "
            "swarm's services run on and nothing in it can be changed."
        )
    for problem in placement.overcommitted(chosen, workers, memory):
        say(f"too much     {problem}. Fewer workers, or less memory for each, is safer")
    if left_out := [*found.missing, *unfit]:
        say(
            f"{', '.join(left_out)} will have no nodes. If there are to be some, fix what is said above, "
            f"`rm -f {file}`, and run this again"
        )
    _require_usable(text, file)
    if not given.agree(f"Write this to {file}? You can change it before `up`"):
        raise CommandError("nothing was written or changed")
    file.write_text(text)


def _require_usable(text: str, file: Path) -> None:
    """Refuse answers that give invalid settings, before anything is written."""
    config = {key.removeprefix("swarm:"): value for key, value in yaml.safe_load(text)["config"].items()}
    try:
        load(config, project="swarm", stack=file.suffixes[0].removeprefix("."), base=file.parent)
    except SettingsError as error:
        raise CommandError(
            "these answers make no usable settings; nothing was written or changed", str(error)
        ) from None


def _apply(login: first_login.FirstLogin, wanted: Sequence[Change], given: Answers) -> None:
    """Show the changes to Proxmox VE, and make them after confirmation."""
    if not wanted:
        say("Proxmox VE   nothing to change")
        return
    say("On Proxmox VE, as these commands would:")
    for change in wanted:
        say(f"  {change.command}")
    if not given.agree("Make these changes?"):
        raise CommandError("nothing was changed on Proxmox VE. With --print you can type the commands yourself")
    for change in wanted:
        login.change(change.method, change.path, change.parameters)


def _token(login: first_login.FirstLogin, wanted: Sequence[Change], given: Answers, *, printed: bool) -> str:
    """The token with its secret, which Proxmox VE shows once."""
    name, making = new_token(login.read)
    if printed:
        for change in wanted:
            sys.stdout.write(f"{change.command}\n")
        sys.stdout.write(f"{making.command}\n")
        secret = given.secret("The value that the last one shows") if given.person else ""
        return f"{name}={secret}" if secret else ""
    return f"{name}={login.change(making.method, making.path, making.parameters)['value']}"
