"""The former path of :mod:`proxmox_swarm.common.run_options`. From there, a provider imports it without the schema."""

from proxmox_swarm.common.run_options import *  # noqa: F403
