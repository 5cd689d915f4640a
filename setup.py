"""The package layout. All other metadata is in pyproject.toml, which cannot find packages under another import name."""

import sys
import warnings
from pathlib import Path

from setuptools import find_namespace_packages, setup

#: Folders at the top of the repository that are installed as subpackages of proxmox_swarm.
TOP_LEVEL = {f"proxmox_swarm.{folder}": folder for folder in ("components", "providers")}
#: Data folders that are installed with the package; proxmox_swarm.common.shipped locates them.
SHIPPED = {f"proxmox_swarm.shipped_{folder}": folder for folder in ("docs", "stacks")}

# This warning applies only if the working directory has a folder named proxmox_swarm, which it does not.
warnings.filterwarnings("ignore", "Editable installation")

# With the links in src/, an editable installation needs only that folder on sys.path. Any other layout makes setuptools
# install an import hook, which mypy and editors cannot follow.
is_linked_clone = "editable_wheel" in sys.argv and Path("src/proxmox_swarm/components").is_dir()
folders = {} if is_linked_clone else {**TOP_LEVEL, **SHIPPED}
packages = {*find_namespace_packages("src"), *folders}
packages |= {f"{name}.{child}" for name, folder in folders.items() for child in find_namespace_packages(folder)}
setup(packages=sorted(packages), package_dir={"": "src", **folders})
