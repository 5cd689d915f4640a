"""Translate a service's ``tmpfs`` and ``shm_size`` to mounts."""

from __future__ import annotations

import posixpath
import re

from proxmox_swarm.compose.document import Items, Node, Scalar, Table, is_text, listed
from proxmox_swarm.compose.translate.translation import Translation

#: A size as in docker/go-units, RAMInBytes.
_SIZE = re.compile(r"([0-9]{1,18}(?:\.[0-9]{1,9})?) ?(?:([kmgtp])i?)?b?", re.IGNORECASE | re.ASCII)
#: The options that every tmpfs of the engine has (moby daemon/oci_linux.go).
_DEFAULTS = ("", "rw", "noexec", "nosuid", "nodev")


def translate(name: str, service: Table, work: Translation) -> Table:
    """Return the service with a mount in ``volumes`` for each temporary file system."""
    if isinstance(declared := service.entries.get("volumes"), Items):
        mounts = [_long_syntax(name, mount, work) for mount in declared.items]
        service = service.updated({"volumes": Items(mounts, declared.place)})
    taken = {posixpath.normpath(mount.text("target")) for mount in listed(declared) if isinstance(mount, Table)}
    entries = [("tmpfs", item) for item in reversed(listed(service.entries.get("tmpfs")))]
    entries += [("shm_size", item) for item in listed(service.entries.get("shm_size"))]
    for key, item in entries:
        if not isinstance(item, Scalar):
            work.report.refuse(item.place, f"{key} must not be a mapping", "Write it as text.")
            continue
        target, _, options = item.text.partition(":")
        if key == "shm_size":
            target, options = "/dev/shm", f"size={item.text},mode=1777"  # noqa: S108 - a path in the container
        if posixpath.normpath(target) in taken or not work.may_translate(key, item) or not is_text(item):
            continue
        if key == "shm_size" and not (size := _bytes(item.text)):  # 0 is the engine's default size.
            if size is None:
                work.report.refuse(item.place, f"shm_size is {item.text!r}", "Use a size, such as 256m.")
            continue
        taken.add(posixpath.normpath(target))
        work.report.note(item.place, f"{name}: {key} becomes a tmpfs mount at {target}")
        service = service.with_item(("volumes",), _mount(name, Scalar(target, item.place), options, work))
    return service.without("tmpfs", "shm_size")


def _mount(name: str, target: Scalar, options: str, work: Translation) -> Table:
    mount = Table.of(target.place, type="tmpfs", target=target.text)
    for option in options.split(","):
        key, _, value = option.partition("=")
        if key == "size" and (size := _bytes(value)) is not None:
            mount.entries["tmpfs"] = Table.of(target.place, size=str(size))
        elif key == "mode" and re.fullmatch("[0-7]{1,5}", value):
            work.options[name].tmpfs_modes[target.text] = int(value, 8)
        elif option == "ro":
            mount.entries["read_only"] = Scalar("true", target.place)
        elif option not in _DEFAULTS:
            work.report.warn(
                target.place,
                f"the tmpfs option {option} is ignored. {target.text} belongs to root, and programs cannot run from it. "
                "Use mode=1777 for other users, or a named volume for programs",
            )
    return mount


def _long_syntax(name: str, mount: Node, work: Translation) -> Node:
    """Convert the ``tmpfs`` options of an entry in ``volumes``. The CLI takes only a number of bytes, and no mode."""
    if not isinstance(mount, Table) or not (options := mount.table("tmpfs")).entries:
        return mount
    if (size := _bytes(options.text("size"))) is not None:
        options = options.updated({"size": Scalar(str(size), options.place)})
    if is_text(mode := options.entries.get("mode")) and work.may_translate("tmpfs.mode", mode):
        if found := re.fullmatch("0o?([0-7]{1,5})|[0-9]{1,5}", mode.text):
            work.options[name].tmpfs_modes[mount.text("target")] = int(found[1], 8) if found[1] else int(mode.text)
        else:
            work.report.refuse(mode.place, f"tmpfs.mode is {mode.text!r}", "Use an octal number, such as 01777.")
    return mount.updated({"tmpfs": options.without("mode")})


def _bytes(size: str) -> int | None:
    found = _SIZE.fullmatch(size)
    return int(float(found[1]) * 1024 ** " kmgtp".index((found[2] or " ").lower())) if found else None
