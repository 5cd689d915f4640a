"""The backend URL contains no password after the environment is prepared."""

from __future__ import annotations

import json

import pytest

from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.runner.backend_url import GZIP, prepare
from tests import golden


@pytest.mark.parametrize(
    ("url", "kept", "password"),
    [
        (
            "postgres://me:s%23cret@db:5432/pulumi?sslmode=disable",
            "postgres://me@db:5432/pulumi?sslmode=disable",
            "s#cret",
        ),
        ("postgresql://me:secret@db/pulumi", "postgres://me@db/pulumi", "secret"),
        ("postgres://db/pulumi?user=me&password=secret", "postgres://db/pulumi?user=me", "secret"),
        ("postgres://me@db/pulumi", "postgres://me@db/pulumi", "of the environment"),
        ("file:///srv/a:b@c", "file:///srv/a:b@c?metadata=skip", "of the environment"),
        ("file://~?metadata=skip&a=b", "file://~?metadata=skip&a=b", "of the environment"),
    ],
)
def test_a_password_moves_from_the_url_to_pgpassword(url: str, kept: str, password: str) -> None:
    environment = {"PULUMI_BACKEND_URL": url, "PGPASSWORD": "of the environment"}
    prepare(environment)
    assert (environment["PULUMI_BACKEND_URL"], environment["PGPASSWORD"]) == (kept, password)


@pytest.mark.parametrize("password", ["se#cret", "se/cret", "12/cret", "se?cret", "12#cret"])
def test_a_url_with_an_unescaped_password_is_refused_and_not_printed(password: str) -> None:
    with golden.raises(CommandError, "PGPASSWORD") as refused:
        prepare({"PULUMI_BACKEND_URL": f"postgres://me:{password}@db/pulumi"})
    assert "cret" not in str(refused.value)


def test_a_custom_s3_endpoint_disables_the_ec2_metadata_lookup() -> None:
    own = {"PULUMI_BACKEND_URL": "s3://state?endpoint=https://nas:9000"}
    prepare(own)
    assert own["AWS_EC2_METADATA_DISABLED"] == "true"
    amazon = {"PULUMI_BACKEND_URL": "s3://state"}
    prepare(amazon)
    assert not [name for name in amazon if name.startswith("AWS_")]


@pytest.mark.parametrize(
    ("url", "compressed"),
    [
        ("s3://a", True),
        ("postgres://db/a", True),
        ("gs://a", True),
        ("file:///a", False),
        ("https://api.pulumi.com", False),
    ],
)
@pytest.mark.parametrize("source", ["variable", "project", "login"])
def test_a_remote_state_is_compressed(url, compressed, source, tmp_path, monkeypatch) -> None:
    monkeypatch.chdir(tmp_path)
    (tmp_path / "credentials.json").write_text(json.dumps({"current": url if source == "login" else "azblob://other"}))
    (tmp_path / "Pulumi.yaml").write_text(f"backend: {{url: '{url}'}}" if source == "project" else "name: swarm")
    environment = {"PULUMI_HOME": str(tmp_path), **({"PULUMI_BACKEND_URL": url} if source == "variable" else {})}
    prepare(environment)
    assert environment.get(GZIP) == ("true" if compressed else None)


@pytest.mark.parametrize(
    "choice", [{GZIP: "false"}, {"PULUMI_DIY_BACKEND_ZSTD": "true"}, {"PULUMI_SELF_MANAGED_STATE_GZIP": "0"}]
)
def test_a_chosen_compression_is_kept(choice: dict[str, str]) -> None:
    """Pulumi also refuses to start with both gzip and zstd."""
    environment = {"PULUMI_BACKEND_URL": "s3://state", **choice}
    prepare(environment)
    assert environment.get(GZIP) == choice.get(GZIP)
