"""Services as flat fields with Compose names. The conversion from a spec and back is lossless."""

from __future__ import annotations

import json
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from proxmox_swarm.providers.workarounds.wire_values import plain
from proxmox_swarm.swarm.objects.labels import STACK
from proxmox_swarm.swarm.services.service_spec import fields_of, is_same, spec_of

#: As ``docker stack deploy`` sends it (docker/cli 29.8), without the IDs of secrets and configs.
SPEC: dict[str, Any] = {
    "Name": "lemp_web",
    "Labels": {"com.docker.stack.image": "nginx:1.29.3", STACK: "lemp"},
    "TaskTemplate": {
        "ContainerSpec": {
            "Image": "nginx:1.29.3",
            "Labels": {STACK: "lemp"},
            "Command": ["/entry.sh"],
            "Args": ["nginx", "-g", "daemon off;"],
            "Env": ["BARE", "EMPTY=", "TZ=Europe/Berlin", "URL=a=b", "__X=1"],
            "Privileges": {"CredentialSpec": None, "SELinuxContext": None, "NoNewPrivileges": True},
            "StopGracePeriod": 1_500_000_000,
            "Healthcheck": {"Test": ["CMD", "true"], "Interval": 10_000_000_000, "Retries": 3},
            "Mounts": [
                {
                    "Type": "volume",
                    "Source": "lemp_data",
                    "Target": "/data",
                    "VolumeOptions": {"DriverConfig": {"Name": "local", "Options": {"type": "nfs", "Mode": "x"}}},
                },
            ],
            "Secrets": [{"File": {"Name": "db", "UID": "0", "GID": "0", "Mode": 292}, "SecretName": "db-0123456789ab"}],
            "Configs": [{"Runtime": {}, "ConfigName": "credentials"}],
        },
        "Resources": {"Limits": {"NanoCPUs": 500_000_000, "MemoryBytes": 67108864}, "SwapBytes": 5},
        "RestartPolicy": {"Condition": "on-failure", "Delay": 2_000_000_000},
        "Placement": {"Constraints": ["node.role==worker"], "MaxReplicas": 1},
        "Networks": [{"Target": "edge", "Aliases": ["web"]}, {"Target": "lemp_default"}],
    },
    "Mode": {"Replicated": {"Replicas": 3}},
    "UpdateConfig": {"Parallelism": 1, "Monitor": 5_000_000_000, "MaxFailureRatio": 0.25},
    "EndpointSpec": {
        "Mode": "dnsrr",
        "Ports": [
            {"Protocol": "udp", "TargetPort": 53, "PublishedPort": 53},
            {"Protocol": "tcp", "TargetPort": 80, "PublishedPort": 8080, "PublishMode": "host"},
            {"Protocol": "tcp", "TargetPort": 80, "PublishedPort": 8081, "PublishMode": "host"},
        ],
    },
}


def without_none(value: Any) -> Any:
    if isinstance(value, dict):
        return {key: without_none(entry) for key, entry in value.items() if entry is not None}
    return [without_none(entry) for entry in value] if isinstance(value, list) else value


def test_service_fields_use_compose_names() -> None:
    fields = fields_of(SPEC)
    assert fields["mode"] == "replicated"
    assert fields["replicas"] == 3
    assert fields["entrypoint"] == ["/entry.sh"]
    assert fields["command"] == ["nginx", "-g", "daemon off;"]
    assert fields["env"] == {"BARE": False, "EMPTY": "", "TZ": "Europe/Berlin", "URL": "a=b", "__X": "1"}
    assert fields["healthcheck"] == {"test": ["CMD", "true"], "interval": 10, "retries": 3}
    assert fields["stop_grace_period"] == 1.5
    assert fields["limits"] == {"cpus": 0.5, "memory": 67108864}
    assert fields["secrets"]["db"] == {"secret_name": "db-0123456789ab", "file": {"uid": "0", "gid": "0", "mode": 292}}
    assert fields["networks"] == {"edge": {"aliases": ["web"]}, "lemp_default": {}}
    assert [port["published"] for port in fields["ports"]["80/tcp"]] == [8080, 8081]
    assert fields["ports"]["53/udp"] == {"published": 53}
    assert fields["constraints"] == ["node.role==worker"]
    assert fields["TaskTemplate.Resources.SwapBytes"] == 5
    driver = fields["mounts"]["/data"]["volume_options"]["driver_config"]
    assert driver == {"name": "local", "options": {"type": "nfs", "Mode": "x"}}


def test_a_stack_spec_round_trips_through_fields() -> None:
    assert spec_of(fields_of(SPEC)) == without_none(SPEC)


def test_fields_round_trip_through_the_wire_format() -> None:
    fields = fields_of(SPEC)
    assert plain(json.loads(json.dumps(fields), parse_int=float)) == fields


def test_ids_that_the_engine_adds_are_not_fields() -> None:
    live = json.loads(json.dumps(SPEC))
    live["TaskTemplate"]["ContainerSpec"]["Secrets"][0]["SecretID"] = "qqq"
    assert fields_of(live) == fields_of(SPEC)


WORDS = st.text("abcXYZ019_-. =/", min_size=1, max_size=8)
NAMES = st.text("abcXYZ019_", min_size=1, max_size=6)
COUNTS = st.integers(0, 2**40)
SECONDS = st.integers(0, 10**6).map(lambda milliseconds: milliseconds * 1_000_000)
LABELS = st.dictionaries(WORDS, WORDS, max_size=3)


def entries(of: dict[str, Any], key: str) -> st.SearchStrategy[list[Any]]:
    return st.lists(st.fixed_dictionaries({key: NAMES}, optional=of), max_size=3, min_size=1).map(
        lambda found: sorted(found, key=lambda entry: str(entry[key]))
    )


CONTAINERS = st.fixed_dictionaries(
    {"Image": WORDS},
    optional={
        "Env": st.lists(st.one_of(NAMES, st.builds("{}={}".format, NAMES, WORDS)), min_size=1, max_size=4).map(
            lambda found: sorted(found, key=lambda entry: entry.partition("=")[0])
        ),
        "Labels": LABELS,
        "Args": st.lists(WORDS, max_size=3),
        "Mounts": entries(
            {"Type": WORDS, "ReadOnly": st.booleans(), "VolumeOptions": st.just({"Labels": {"Delay": "1"}})}, "Target"
        ),
        "Ulimits": entries({"Soft": COUNTS, "Hard": COUNTS}, "Name"),
        "Healthcheck": st.fixed_dictionaries({}, optional={"Interval": SECONDS, "Retries": COUNTS}),
        "StopGracePeriod": SECONDS,
        "SomethingNew": st.fixed_dictionaries({"Interval": COUNTS}),
    },
)
SPECS = st.fixed_dictionaries(
    {"Name": NAMES, "TaskTemplate": st.fixed_dictionaries({"ContainerSpec": CONTAINERS})},
    optional={
        "Labels": LABELS,
        "Mode": st.one_of(
            st.builds(lambda count: {"Replicated": {"Replicas": count}}, COUNTS),
            st.sampled_from([{"Global": {}}, {"GlobalJob": {}}, {"Replicated": {}}]),
            st.builds(lambda count: {"ReplicatedJob": {"MaxConcurrent": count, "New": 1}}, COUNTS),
        ),
        "UpdateConfig": st.fixed_dictionaries({"Parallelism": COUNTS}, optional={"Delay": SECONDS, "Order": WORDS}),
        "New": st.dictionaries(NAMES, COUNTS, max_size=2),
    },
)


@settings(deadline=None)  # timing is unreliable on a busy machine
@given(SPECS)
def test_any_spec_round_trips_through_fields(spec: dict[str, Any]) -> None:
    fields = fields_of(spec)
    assert spec_of(fields) == spec
    assert fields_of(spec_of(fields)) == fields
    assert plain(json.loads(json.dumps(fields), parse_int=float)) == fields


#: A service as declared, and as Docker 26.1 returns it.
DECLARED: dict[str, Any] = {
    "name": "shop_web",
    "env": {"COLOUR": "blue", "EMPTY": ""},
    "labels": {STACK: "shop"},
    "mounts": {},
    "networks": {"shop": {"aliases": ["web"]}},
    "restart_policy": {"condition": "any", "delay": 5},
    "update_config": {"max_failure_ratio": 0, "monitor": 1, "order": "", "parallelism": 1},
    "stop_grace_period": 10,
}
LIVE: dict[str, Any] = {
    **{field: value for field, value in DECLARED.items() if field != "mounts"},
    "isolation": "default",
    "runtime": "container",
    "replicas": 1,
    "restart_policy": {"condition": "any", "delay": 5, "max_attempts": 0},
    "update_config": {
        "failure_action": "pause",
        "max_failure_ratio": 0,
        "monitor": 1,
        "order": "stop-first",
        "parallelism": 1,
    },
}


def test_engine_defaults_are_not_a_difference() -> None:
    assert is_same(DECLARED, LIVE)
    job = {"max_concurrent": 1, "total_completions": 1}
    assert is_same(DECLARED, {**LIVE, **job})


@pytest.mark.parametrize(
    "change",
    [
        {"replicas": 0},
        {"replicas": 2},
        {"env": {"COLOUR": "blue"}},
        {"env": {"COLOUR": "blue", "EMPTY": False}},
        {"env": {"COLOUR": "blue", "EMPTY": "", "MORE": ""}},
        {"env": None},
        {"labels": {STACK: "shop", "a": ""}},
        {"stop_grace_period": 0},
        {"stop_grace_period": None},
        {"ulimits": {"core": {"soft": 0, "hard": 0}}},
        {"networks": {}},
        {"networks": {"shop": {"aliases": ["web", "www"]}}},
        {"mounts": {"/data": {"type": "volume"}}},
        {"restart_policy": {"condition": "none"}},
        {"restart_policy": None},
        {"update_config": {**DECLARED["update_config"], "order": "start-first"}},
        {"init": False},
        {"command": ["sleep", "1"]},
    ],
    ids=str,
)
def test_any_other_change_is_a_difference(change: dict[str, Any]) -> None:
    assert not is_same({**DECLARED, **change}, LIVE)
    assert not is_same(DECLARED, {**LIVE, **change})
