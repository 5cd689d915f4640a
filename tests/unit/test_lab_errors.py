"""How the lab tests read the errors of plain Pulumi."""

from tests.lab.support import errors

NOTICE = """\
    error: Detected that /plugins/pulumi-resource-proxmoxve exited prematurely.
           This is *always* a bug in the provider. Please report the issue to the provider author as appropriate.
           To assist with debugging we have dumped the STDOUT and STDERR streams of the plugin:"""
#: From a busy machine. Pulumi lists the resources in any order.
OUTPUT = f"""\
    pulumi:pulumi:Stack swarm-lab running error: update failed
Diagnostics:
  pulumi:pulumi:Stack (swarm-lab):
    error: update failed

{NOTICE}

    docker-infra-1: foreign (it is in another swarm)

  pulumi-python:dynamic/swarm:Member (docker-infra-1):
    error: joining swarm 3u05 on docker-infra-1: the node is already a worker of swarm vn5p
    Remove it from that swarm.
    error: another

Outputs:
"""
REASONS = ["error: joining swarm 3u05 on docker-infra-1: the node is already a worker of swarm vn5p", "error: another"]


def test_a_plugin_exit_notice_without_a_crash_is_ignored() -> None:
    assert errors(OUTPUT) == REASONS


def test_a_plugin_crash_is_reported_as_an_error() -> None:
    crashed = OUTPUT.replace(NOTICE, f"{NOTICE}\n    panic: runtime error")
    assert errors(crashed) == [NOTICE.splitlines()[0].strip(), *REASONS]
