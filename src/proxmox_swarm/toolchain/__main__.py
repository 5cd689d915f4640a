"""``python -m proxmox_swarm.toolchain``: makes sure of the tools and prints where they are."""

from __future__ import annotations

import argparse
import sys

from proxmox_swarm import toolchain


def main() -> int:
    """Print where the tools are, one ``name=path`` a line; progress goes to standard error. Return the exit status."""
    parser = argparse.ArgumentParser(
        prog="python -m proxmox_swarm.toolchain",
        description="Make sure of the Pulumi CLI, the Proxmox VE plugin and the Docker CLI: installed, downloaded, or built.",
    )
    parser.add_argument("--locate", action="store_true", help="only look on this machine: no network, no build")
    parser.add_argument("--official", action="store_true", help="replace tools that were built by official releases")
    parser.add_argument("--no-plugin", action="store_true", help="do without the Proxmox VE plugin")
    arguments = parser.parse_args()
    try:
        if arguments.locate:
            tools = toolchain.locate(plugin=not arguments.no_plugin)
        else:
            tools = toolchain.ensure(_progress, official=arguments.official, plugin=not arguments.no_plugin)
    except toolchain.ToolchainError as error:
        print(f"error: {error}", file=sys.stderr)
        return 1
    except KeyboardInterrupt:
        print("interrupted; the next run starts over with what is missing", file=sys.stderr)
        return 130
    if tools is None:
        print("error: not all tools are on this machine; run this without --locate", file=sys.stderr)
        return 1
    print(f"bin={tools.bin}")
    print(f"plugins={tools.pulumi_home_plugins or ''}")
    print(f"docker={tools.docker}")
    return 0


def _progress(line: str) -> None:
    print(line, file=sys.stderr, flush=True)


if __name__ == "__main__":
    sys.exit(main())
