"""docs/settings.md matches the models, and the models accept their own examples and defaults."""

from __future__ import annotations

import re
import textwrap
from pathlib import Path
from typing import Any

import pytest
import yaml
from pydantic import BaseModel, create_model

from proxmox_swarm.settings import read_stack_file, resolve
from proxmox_swarm.settings.includes import merge
from proxmox_swarm.settings.reference import keys_of, kind, markdown, models, own_keys

PAGE = markdown()
KEY_BODY = "AAAAC3NzaC1lZDI1NTE5AAAAIAKYnp5dx6trJn0rTM0UWOuFSqsr5+X12QS2CeTCtPs6"

KEYS = [
    pytest.param(model, name, key_schema, id=f"{path}.{name}")
    for path, model in models().items()
    for name, key_schema in own_keys(model, models())[0].items()
]


def test_the_page_matches_the_models(repository: Path) -> None:
    page = (repository / "docs" / "settings.md").read_text()
    assert page == markdown(), "run: python -m proxmox_swarm.settings.reference > docs/settings.md"


def test_every_top_level_key_is_on_the_page(repository: Path) -> None:
    page = markdown()
    for key in yaml.safe_load((repository / "Pulumi.yaml").read_text())["config"]:
        assert f"\n### `{key}" in page or f"`swarm:{key}`" in page, key


def test_every_nested_mapping_has_its_own_table() -> None:
    tables = {model.__name__ for model in models().values()}
    for model in models().values():
        assert model.model_json_schema().get("$defs", {}).keys() <= tables


def test_every_key_of_the_example_stacks_is_on_the_page(repository: Path) -> None:
    tables = {path: keys_of(model) for path, model in models().items()}
    del tables["nodes.<host>"]  # these stacks have only VMs
    for file in ("Pulumi.prod.yaml", "Pulumi.lab.yaml"):
        config = yaml.safe_load((repository / file).read_text())["config"]
        for path, keys in tables.items():
            top, _, rest = path.partition(".")
            found = [config.get(f"swarm:{top}", {})]
            for step in rest.split(".") if rest else []:
                inside = [value for value in found if isinstance(value, dict)]
                found = [each for value in inside for each in (value.values() if step[0] == "<" else [value.get(step)])]
            for value in found:
                assert not isinstance(value, dict) or value.keys() <= keys.keys(), f"{file}: {path}"


def section(path: str) -> str:
    return PAGE.split(f"\n### `{path}`\n")[1].split("\n### ")[0]


def first_example(text: str) -> str:
    """The first YAML block of a text, with its shortened values completed."""
    block = re.findall(r"```yaml\n(.*?)```", text, re.DOTALL)[0]
    return block.replace("95e110df…", "ab" * 64).replace("AAAAC3…", KEY_BODY).replace("/…/", "/20260914/")


def read(folder: Path, text: str) -> dict[str, object]:
    (folder / "Pulumi.prod.yaml").write_text(text)
    return read_stack_file(folder / "Pulumi.prod.yaml", "swarm")


def test_the_example_in_the_introduction_is_a_complete_stack_file(tmp_path: Path) -> None:
    settings = resolve(read(tmp_path, first_example(PAGE)), project="swarm", stack="prod")
    assert (len(settings.managers), list(settings.stacks)) == (3, ["web"])


@pytest.mark.parametrize("path", models())
def test_each_section_has_an_example_that_loads(path: str, tmp_path: Path) -> None:
    complete = read(tmp_path, first_example(PAGE))
    example = first_example(section(path))
    assert [part for part in path.split(".") if part[0] != "<" and f"{part}:" not in example] == []
    added = read(tmp_path, "config:\n" + textwrap.indent(example, "  "))
    merged = resolve(merge(complete, added), project="swarm", stack="prod")
    assert merged != resolve(complete, project="swarm", stack="prod")


@pytest.mark.parametrize("path", models())
def test_each_key_is_listed_with_its_example(path: str) -> None:
    entries = dict(re.findall(r"^- \*\*`(\w+)`\*\*.*\n.* Example: `(.*)`$", section(path), re.MULTILINE))
    keys = own_keys(models()[path], models())[0]
    assert entries == {name: key["example"] for name, key in keys.items() if kind(key) != "boolean"}
    assert re.findall(r"^- \*\*`(\w+)`", section(path), re.MULTILINE) == list(keys)


def validate(model: type[BaseModel], name: str, value: object) -> Any:
    """Validate the value of one key in isolation, and return the result."""
    field, info = next((n, i) for n, i in model.model_fields.items() if (i.alias or n) == name)
    single_field: Any = create_model("Alone", __config__=model.model_config, **{field: (info.annotation, info)})  # type: ignore[call-overload]
    return getattr(single_field.model_validate({name: value}), field)


@pytest.mark.parametrize(("model", "name", "key_schema"), KEYS)
def test_the_example_is_accepted(model: type[BaseModel], name: str, key_schema: dict[str, Any]) -> None:
    assert key_schema["description"]
    if "…" in key_schema["example"]:
        assert name in ("sha512", "keys", "key", "image", "hostKey")  # too long for an error
        return
    validate(model, name, yaml.safe_load(key_schema["example"]))


@pytest.mark.parametrize(("model", "name", "key_schema"), KEYS)
def test_the_default_is_accepted_or_explained(model: type[BaseModel], name: str, key_schema: dict[str, Any]) -> None:
    default = key_schema.get("default")
    if default is None:
        assert "default" not in key_schema or key_schema["otherwise"]
    elif kind(key_schema) == "duration":  # held in seconds, written with a unit
        assert validate(model, name, key_schema["otherwise"]) == default
    elif "required" not in key_schema["otherwise"]:
        validate(model, name, default)


@pytest.mark.parametrize(("model", "name", "key_schema"), KEYS)
def test_null_is_refused_for_every_key(model: type[BaseModel], name: str, key_schema: dict[str, Any]) -> None:
    del key_schema
    with pytest.raises(ValueError, match="validation error"):
        validate(model, name, None)
