"""Files and folders that a Compose file mounts by a relative path: their configs and warnings."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from proxmox_swarm.compose.project_files import Content, convert_mounts
from proxmox_swarm.compose.project_folders import FOLDERS
from proxmox_swarm.swarm.engine.errors import StackUnreadable
from proxmox_swarm.swarm.services.service_spec import fields_of, is_same, spec_of
from tests import golden

CONF_D = "/etc/nginx/conf.d"


class Project:
    """A folder with a Compose file, and one service of it as the Docker CLI sends it."""

    def __init__(self, folder: Path) -> None:
        self.base = folder / "shop"
        self.base.mkdir()
        self.root = folder / "cli" / "root"
        self.warnings: list[str] = []
        self.configs: dict[str, Content] = {}

    def put(self, name: str, text: str = "x") -> None:
        path = self.base / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)

    def mount(self, *volumes: str, folders: str | None = None, configs: tuple[str, ...] = ()) -> dict[str, Any]:
        """The container's spec, for volumes in the short form: a relative path, a path on the node, or a volume."""
        mounts = []
        for volume in volumes:
            source, target, *mode = volume.split(":")
            if source.startswith("."):
                source = f"{self.root}{(self.base / source).resolve()}"
            kind = "bind" if source.startswith("/") else "volume"
            mounts.append({"Type": kind, "Source": source, "Target": target, **({"ReadOnly": True} if mode else {})})
        container: dict[str, Any] = {"Mounts": mounts}
        if configs:
            container["Configs"] = [{"ConfigName": f"own{place}", "File": {"Name": place}} for place in configs]
        spec = {"Labels": {FOLDERS: folders} if folders else {}, "TaskTemplate": {"ContainerSpec": container}}
        self.warnings = []
        self.configs = convert_mounts(
            "shop", "shop_web", spec, root=self.root, base=self.base, warn=lambda _, text: self.warnings.append(text)
        )
        return container

    def targets(self, *volumes: str, **more: Any) -> dict[str, str]:
        """Return the container's config names by target path."""
        return {config["File"]["Name"]: config["ConfigName"] for config in self.mount(*volumes, **more)["Configs"]}


@pytest.fixture
def project(tmp_path: Path) -> Project:
    return Project(tmp_path)


def test_a_writable_folder_gets_a_warning_that_suggests_read_only_or_a_volume(project: Project) -> None:
    project.put("uploads/first.txt")
    writable = project.mount("./uploads:/srv/uploads")
    (warning,) = project.warnings
    golden.check(warning, "shop_web", "./uploads", "ro", "uploads:/srv/uploads")
    assert project.mount("./uploads:/srv/uploads:ro") == writable
    assert project.warnings == []


def test_a_writable_file_is_a_config_with_a_warning(project: Project) -> None:
    project.put("state.json")
    writable = project.mount("./state.json:/data/state.json")
    (warning,) = project.warnings
    golden.check(warning, "shop_web", "./state.json", "ro", "data:/data")
    assert project.mount("./state.json:/data/state.json:ro") == writable
    assert project.warnings == []


@pytest.mark.parametrize("exists", [True, False])
def test_a_folder_without_files_is_refused_with_the_volume_to_declare(project: Project, exists: bool) -> None:
    if exists:
        project.put("uploads/.gitkeep", "")
    with golden.raises(StackUnreadable, "uploads:/srv/uploads"):
        project.mount("./uploads:/srv/uploads")
    with pytest.raises(StackUnreadable) as refused:
        project.mount("./uploads:/srv/uploads:ro")
    assert "volume" not in str(refused.value)


def test_empty_files_are_mounted_and_git_placeholders_are_skipped(project: Project) -> None:
    project.put("auth/htpasswd", "")
    project.put("auth/users", "ann")
    project.put("auth/.gitkeep", "")
    project.put("auth/old/.keep", "")
    project.put("auth/new/.keep", "\n")
    targets = project.targets("./auth:/auth:ro")
    assert targets.keys() == {"/auth/htpasswd", "/auth/users", "/auth/new/.keep"}
    empty = project.configs[targets["/auth/htpasswd"]]
    assert (empty.data, empty.templating) == (b'{{""}}', "golang")
    assert project.configs[targets["/auth/users"]].templating is None


def test_a_file_mount_overrides_the_same_path_in_a_folder_mount(project: Project) -> None:
    project.put("conf.d/site.conf")
    project.put("conf.d/tls.conf")
    project.put("conf.d/log.conf")
    project.put("prod.conf")
    mounted = ("./conf.d:/conf.d:ro", "./prod.conf:/conf.d/site.conf:ro")
    for volumes in (mounted, mounted[::-1]):
        targets = project.mount(*volumes, configs=("/conf.d/tls.conf",))["Configs"]
        assert sorted((config["File"]["Name"], config["ConfigName"][:9]) for config in targets) == [
            ("/conf.d/log.conf", "shop_conf"),
            ("/conf.d/site.conf", "shop_prod"),
            ("/conf.d/tls.conf", "own/conf."),
        ]


def test_a_configuration_folder_gets_a_warning_that_image_files_remain(project: Project) -> None:
    project.put("conf.d/site.conf")
    merged = project.mount(f"./conf.d:{CONF_D}:ro")
    assert merged["Mounts"] == []
    (warning,) = project.warnings
    golden.check(warning, "./conf.d", CONF_D)
    assert f"{FOLDERS}: exact" in warning
    assert project.mount(f"./conf.d:{CONF_D}:ro", folders="merged") == merged
    assert project.warnings == []
    project.mount("./conf.d:/var/www/html:ro")
    assert project.warnings == []


def test_an_exact_folder_contains_only_the_project_files(project: Project) -> None:
    project.put("conf.d/site.conf")
    project.put("conf.d/hidden/a.conf")
    project.put("conf.d/own.conf")
    container = project.mount(
        f"./conf.d:{CONF_D}:ro", f"data:{CONF_D}/hidden", "./conf.d/own.conf:/own:ro", folders="exact"
    )
    assert project.warnings == []
    assert [config["File"]["Name"] for config in container["Configs"]] == [
        f"{CONF_D}/own.conf",
        f"{CONF_D}/site.conf",
        "/own",
    ]
    assert container["Mounts"] == [
        {"Type": "volume", "Source": "data", "Target": f"{CONF_D}/hidden"},
        {"Type": "tmpfs", "Target": CONF_D, "ReadOnly": True, "TmpfsOptions": {"Mode": 0o755}},
    ]


def test_the_tmpfs_of_an_exact_folder_is_not_drift(project: Project) -> None:
    """The engine returns more fields than it was sent."""
    project.put("conf.d/site.conf")
    container = project.mount(f"./conf.d:{CONF_D}", folders="exact")
    declared = fields_of({"TaskTemplate": {"ContainerSpec": container}})
    live = spec_of(declared)
    live["TaskTemplate"]["ContainerSpec"]["Mounts"][0]["TmpfsOptions"]["SizeBytes"] = None
    assert declared["mounts"] == {CONF_D: {"type": "tmpfs", "tmpfs_options": {"mode": 0o755}}}
    assert is_same(declared, fields_of(live))


def test_an_unknown_value_of_the_folders_label_is_refused(project: Project) -> None:
    project.put("conf.d/site.conf")
    with golden.raises(StackUnreadable, "shop_web", "proxmox-swarm.folders", "yes"):
        project.mount(f"./conf.d:{CONF_D}", folders="yes")


def test_the_file_size_limit_matches_the_engine_limit(project: Project) -> None:
    project.put("data", "x" * (1000 * 1024 - 1))
    project.mount("./data:/data:ro")
    project.put("data", "x" * (1000 * 1024))
    with golden.raises(StackUnreadable, "1024000"):
        project.mount("./data:/data:ro")
