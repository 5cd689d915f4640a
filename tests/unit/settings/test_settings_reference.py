"""docs/settings.md says what the models say, and their examples and defaults are accepted by them."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest
import yaml
from pydantic import BaseModel, create_model

from proxmox_swarm.settings.reference import keys_of, kind, markdown, models, own_keys

KEYS = [
    pytest.param(model, name, says, id=f"{path}.{name}")
    for path, model in models().items()
    for name, says in own_keys(model, models())[0].items()
]


def test_the_page_is_what_the_models_give(repository: Path) -> None:
    page = (repository / "docs" / "settings.md").read_text()
    assert page == markdown(), "run: python -m proxmox_swarm.settings.reference > docs/settings.md"


def test_every_top_level_key_is_on_the_page(repository: Path) -> None:
    page = markdown()
    for key in yaml.safe_load((repository / "Pulumi.yaml").read_text())["config"]:
        assert f"\n### `{key}" in page or f"`swarm:{key}`" in page, key


def test_every_mapping_inside_another_has_its_own_table() -> None:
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


def accept(model: type[BaseModel], name: str, value: object) -> Any:
    """What a model makes of the value of one key, with its others left out."""
    field, info = next((n, i) for n, i in model.model_fields.items() if (i.alias or n) == name)
    alone: Any = create_model("Alone", __config__=model.model_config, **{field: (info.annotation, info)})  # type: ignore[call-overload]
    return getattr(alone.model_validate({name: value}), field)


@pytest.mark.parametrize(("model", "name", "says"), KEYS)
def test_the_example_is_accepted(model: type[BaseModel], name: str, says: dict[str, Any]) -> None:
    assert says["description"]
    if "…" in says["example"]:
        assert name in ("sha512", "keys", "key", "image", "hostKey")  # too long for an error
        return
    accept(model, name, yaml.safe_load(says["example"]))


@pytest.mark.parametrize(("model", "name", "says"), KEYS)
def test_the_default_is_accepted_or_explained(model: type[BaseModel], name: str, says: dict[str, Any]) -> None:
    default = says.get("default")
    if default is None:
        assert "default" not in says or says["otherwise"]
    elif kind(says) == "duration":  # held in seconds, written with a unit
        assert accept(model, name, says["otherwise"]) == default
    elif "required" not in says["otherwise"]:
        accept(model, name, default)


@pytest.mark.parametrize(("model", "name", "says"), KEYS)
def test_null_is_never_a_way_to_write_a_default(model: type[BaseModel], name: str, says: dict[str, Any]) -> None:
    del says
    with pytest.raises(ValueError, match="validation error"):
        accept(model, name, None)
