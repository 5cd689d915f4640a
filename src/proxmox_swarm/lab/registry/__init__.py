"""The images that stacks name, made from Debian packages and put into the lab's registry under their public names.

One folder an image: ``images/<repository>/image.yaml``, and ``files`` beside it for what is laid over the packages.
"""

from proxmox_swarm.lab.registry.declaration import known
from proxmox_swarm.lab.registry.shelf import ensure

__all__ = ["ensure", "known"]
