"""The name of a built image depends only on its inputs."""

import os
import subprocess

import pytest

from proxmox_swarm.compose.build import context
from proxmox_swarm.compose.compose import Faults, images_of, read_declared
from proxmox_swarm.settings.schema import Stack
from tests import golden

FILES = ["a.log", "Build/x", "build/x", "docs/a.md", "docs/keep.md", "src/b.log", "src/node_modules/m"]


@pytest.fixture
def app(project):
    project.put("stacks/shop/app/Dockerfile", "FROM busybox:1 AS base\nFROM base\n")
    project.put("stacks/shop/app/.dockerignore", "*.log\n")
    return project.put("stacks/shop/app/main.py", "1")


def image(project, keys="build: app", **env):
    return project.read(f"services: {{web: {{{keys}}}}}", **env).service_specs["shop_web"].image


# The rules are those of docs.docker.com/build/concepts/context, ".dockerignore files".
@pytest.mark.parametrize(
    ("patterns", "excluded"),
    [
        ("*.log", ["a.log"]),
        ("**/*.log\r\n# docs", ["a.log", "src/b.log"]),
        ("/build/", ["build/x"]),
        ("[Bb]uil?", ["Build/x", "build/x"]),
        ("docs\n!docs/keep.md", ["docs/a.md"]),
        ("!docs/keep.md\ndocs/**", ["docs/a.md", "docs/keep.md"]),
        ("**/node_modules", ["src/node_modules/m"]),
        ("*\n!**/*.md\n!src", ["a.log", "Build/x", "build/x"]),
    ],
)
def test_dockerignore_patterns_exclude_files_from_the_context(project, patterns, excluded):
    for name in FILES:
        project.put(f"context/{name}", name)
    listing, kept = context.Context(project.folder / "context", patterns).listing(), set(FILES) - set(excluded)
    assert {name for name, value in listing.items() if value != "d"} == kept
    assert {listing[name.rpartition("/")[0]] for name in kept if "/" in name} <= {"d"}


def test_times_group_permissions_and_ignored_files_keep_the_name(project, app):
    before = image(project)
    os.utime(app, (1, 1))
    app.chmod(0o664)
    app.with_name("debug.log").write_text("x")
    assert image(project, "build: {context: ./app, cache_from: [a]}") == before


def test_each_input_changes_the_name(project, app):
    names = [image(project), *(image(project, "build: {context: app, args: [A]}", A=value) for value in "12")]
    for change in (lambda: app.write_text("2"), lambda: app.chmod(0o755), lambda: app.rename(app.with_name("b.py"))):
        change()
        names.append(image(project))
    assert len(set(names)) == len(names)


def test_a_link_is_not_followed(project, app):
    app.with_name("link").symlink_to(outside := project.put("outside", "1"))
    before = image(project)
    outside.write_text("2")
    assert image(project) == before


def test_an_image_is_pulled_unless_the_build_is_requested(project, app):
    assert image(project, "image: shop, build: $UNSET") == "shop:latest"
    stack = project.read("services: {web: {image: shop, build: app, pull_policy: build}, worker: {image: shop}}")
    assert {spec.image for spec in stack.service_specs.values()} == stack.builds.keys()
    assert images_of([stack]) == ["busybox:1"]


def test_a_build_secret_does_not_become_a_secret_of_the_swarm(project, app):
    stack = project.read(
        "services: {web: {build: {context: app, secrets: [a]}}}\nsecrets: {a: {environment: A}}", A="v"
    )
    assert (stack.secrets, [recipe.secrets for recipe in stack.builds.values()]) == ({}, [{"a": "v"}])


@pytest.mark.parametrize(
    ("build", "reason"),
    [
        ("missing", "missing/Dockerfile"),
        ("'https://example.org/app.git'", "local folder"),
        ("{context: app, ssh: [default]}", "build.ssh"),
        ("{context: app, secrets: [a]}", "secret a"),
        ("{context: app, args: [TOKEN]}", "secret variable"),
        ("{context: app, target: $UNSET}", "UNSET"),
        ("[app]", "mapping"),
    ],
)
def test_an_impossible_build_is_refused_with_its_line(project, app, build, reason):
    file = project.put("stacks/shop/compose.yaml", f"services: {{web: {{build: {build}}}}}")
    declared = Stack.model_validate({"file": str(file), "env": {"TOKEN": "hunter2"}})
    with pytest.raises(Faults, match=f"line 1: .*{reason}") as error:
        read_declared({"shop": declared}, project.folder, project.docker, {"shop": ["TOKEN"]})
    assert "hunter2" not in str(error.value)


def test_a_large_context_is_refused_before_it_is_read(project, app):
    os.truncate(app, context.MAX_BYTES + 1)
    with pytest.raises(Faults, match="dockerignore"):
        image(project)


def test_the_file_of_a_build_secret_is_not_part_of_the_context(project, app):
    app.with_name("[token]").write_text("v")
    stack = project.read("services: {web: {build: {context: app, secrets: [a]}}}\nsecrets: {a: {file: 'app/[token]'}}")
    (recipe,) = stack.builds.values()
    assert [entry.name for entry in recipe.context().entries] == [".dockerignore", "Dockerfile", "main.py"]


@pytest.mark.parametrize(
    ("modules", "path", "empty"),
    [
        ("stacks/shop/app", "vendor/lib", "stacks/shop/app/vendor/lib"),
        (".", "stacks/shop/app/theme", "stacks/shop/app/theme"),
        ("stacks/shop/app/outer", "inner", "stacks/shop/app/outer/inner"),
    ],
    ids=["of the app", "of the project", "nested"],
)
def test_a_submodule_that_is_not_checked_out_gets_a_warning(project, app, modules, path, empty):
    def warnings():
        return project.read("services: {web: {build: app}}").warnings

    project.put(f"{modules}/.gitmodules", f'[submodule "x"]\n\tpath = {path}\n\turl = ../x\n')
    app.with_name("uploads").mkdir()
    (project.folder / empty).mkdir(parents=True)
    golden.check(warnings(), path, without=["uploads"])
    project.put(f"{empty}/file", "x")
    assert not warnings()


def test_the_advised_command_checks_a_submodule_out(project, app, monkeypatch):
    settings = {"protocol.file.allow": "always", "user.name": "a", "user.email": "a@example.org"}
    monkeypatch.setenv("GIT_CONFIG_PARAMETERS", " ".join(f"'{key}={value}'" for key, value in settings.items()))
    library = project.put("library/file", "x").parent
    subprocess.run("git init -q && git add . && git commit -qm a", shell=True, cwd=library, check=True)
    script = f"git init -q && git submodule -q add {library} lib && git commit -qm a && git submodule -q deinit lib"
    subprocess.run(script, shell=True, cwd=app.parent, check=True)
    app.with_name(".dockerignore").write_text(".git\n")
    (warning,) = project.read("services: {web: {build: app}}").warnings
    subprocess.run(warning.split("`")[1], shell=True, check=True)
    assert (app.parent / "lib/file").is_file()


def test_the_name_of_an_image_is_that_of_earlier_releases(project, app):
    app.with_name("link").symlink_to("main.py")
    project.put("stacks/shop/app/bin/start", "#!/bin/sh\n").chmod(0o755)
    assert image(project) == "localhost:0/shop:f3c5181627122743"  # from d78f08f4


BESIDE_THE_APP = """\
include: [more.yaml]
services:
  web:
    build: .
    env_file: web.env
    secrets: [key]
    volumes: ["./conf:/conf:ro", "./[a].ini:/a.ini:ro", "/etc/hosts:/hosts:ro"]
  worker: {build: .}
secrets: {key: {file: key.pem}}
"""


@pytest.mark.parametrize("ignore", [".dockerignore", "Dockerfile.dockerignore"])
def test_the_advised_lines_keep_the_files_of_the_deployment_from_changing_the_image(project, ignore):
    unrelated = [".git/HEAD", ".env", "web.env", "key.pem", "conf/a", "[a].ini"]
    files = [project.put(f"stacks/shop/{name}", "A=1\n") for name in unrelated]
    files.append(project.put("stacks/shop/more.yaml", "services: {db: {image: db}}\n"))
    project.put("stacks/shop/Dockerfile", "FROM busybox:1\nCOPY . /app\n")
    main, ignored = project.put("stacks/shop/main.py", "1"), project.put(f"stacks/shop/{ignore}", "")
    (warning,) = (text for text in project.read(BESIDE_THE_APP).warnings if "dockerignore" in text)
    golden.check(warning, ".git", "compose.yaml", str(ignored), without=["main.py", "hosts"])
    ignored.write_text("\n".join(warning.split("`")[1::2]))
    before = project.read(BESIDE_THE_APP)
    assert not any("dockerignore" in text for text in before.warnings)
    for file in files:
        file.write_text(file.read_text() + "# changed\n")
    assert project.read(BESIDE_THE_APP + "# changed\n").builds.keys() == before.builds.keys()
    main.write_text("2")
    assert project.read(BESIDE_THE_APP).builds.keys() != before.builds.keys()


@pytest.mark.parametrize(
    ("instruction", "patterns", "warns"),
    [
        ("COPY . .", "", True),
        ("COPY --from=base .git /", "", True),
        ("COPY . .", ".git/**", False),
        ("COPY . .", "*\n!main.py", False),
        ("COPY . .", "!/.git", False),
        ('COPY ["./.git/HEAD", "/"]', "", False),
        ("RUN --mount=type=bind,source=.git,target=/g true", "", False),
    ],
)
def test_git_gets_no_warning_if_it_is_excluded_or_asked_for(project, app, instruction, patterns, warns):
    for name, text in {
        ".git/HEAD": "a",
        "Dockerfile": f"FROM busybox:1\n{instruction}\n",
        ".dockerignore": patterns,
    }.items():
        project.put(f"stacks/shop/app/{name}", text)
    assert len(project.read("services: {web: {build: app}}").warnings) == warns
