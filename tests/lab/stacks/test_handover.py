"""Changes that move a port, subnet or name from one service or network to another converge in one `up`."""

from __future__ import annotations

import json
import subprocess
from typing import Any

import pytest

from tests.lab.project import ADDRESS, Project
from tests.lab.support import until

pytestmark = pytest.mark.scenario

NODES = ["docker-app-1"]
MANAGER = ADDRESS[NODES[0]]
#: The lab's kernel may lack IPVS. The engine reserves a service's ingress ports even if it has no tasks.
NO_TASKS = {"replicas": 0}


def service(*networks: str, **more: Any) -> dict[str, Any]:
    body = {"image": "sleeper", "stop_grace_period": "1s", "deploy": {"endpoint_mode": "dnsrr"}}
    return {**body, "networks": list(networks or ["default"]), **more}


def ingress(port: int) -> dict[str, Any]:
    return service(ports=[f"{port}:80"], deploy=NO_TASKS)


def on_host(port: int) -> dict[str, Any]:
    return service(ports=[{"target": 80, "published": port, "mode": "host"}])


def subnet(cidr: str, **more: Any) -> dict[str, Any]:
    return {"ipam": {"config": [{"subnet": cidr}]}, **more}


def declare(swarm: Project, overlays: dict[str, Any] | None = None, **stacks: dict[str, Any]) -> None:
    for name, content in stacks.items():
        (swarm.project / f"{name}.json").write_text(json.dumps(content))
    swarm.declare(stacks={name: {"file": f"{name}.json", "timeout": "90s"} for name in stacks}, overlays=overlays)


def inspect(swarm: Project, kind: str) -> list[dict[str, Any]]:
    return json.loads(swarm.ssh(MANAGER, f"docker {kind} inspect $(docker {kind} ls -q)"))


def ports(swarm: Project) -> dict[str, list[int]]:
    found = {one["Spec"]["Name"]: one["Endpoint"].get("Ports") or [] for one in inspect(swarm, "service")}
    return {name: [port["PublishedPort"] for port in listed] for name, listed in found.items()}


def networks(swarm: Project) -> dict[str, dict[str, Any]]:
    return {one["Name"]: one for one in inspect(swarm, "network")}


def running(swarm: Project) -> set[str]:
    return {name.partition(".")[0] for name in swarm.ssh(MANAGER, "docker ps --format '{{.Names}}'").split()}


def cli(swarm: Project, *words: str) -> subprocess.CompletedProcess[str]:
    done = swarm.run("proxmox-swarm", *words, check=False)
    print(done.stdout, done.stderr)
    return done


def shop(*, changed: bool, internal: bool = False, **more: Any) -> dict[str, Any]:
    a, b, c = (8082, 8083, 8081) if changed else (8081, 8082, 8083)
    back = "rear" if changed else "back"
    services = {"a": ingress(a), "b": ingress(b), "c": ingress(c), "db": service(back), "api": service("open")}
    services |= {"front": ingress(8080)} if changed else {"web": ingress(8080)}
    declared = {back: subnet("10.77.0.0/24"), "open": {"attachable": True, "internal": internal}}
    return {"services": {**services, **more}, "networks": declared}


def blog(**network: Any) -> dict[str, Any]:
    web = {**on_host(8090), "networks": ["default", "fixed"]}
    return {
        "services": {"web": web},
        "networks": {"default": subnet("10.78.0.0/24"), "fixed": {"name": "fixed", **network}},
    }


def test_the_stacks_run(swarm: Project) -> None:
    swarm.add_image()
    declare(swarm, shop=shop(changed=False), blog=blog())
    swarm.up()
    assert running(swarm) == {"shop_db", "shop_api", "blog_web"}


def test_a_run_with_a_target_takes_nothing_from_other_services(swarm: Project) -> None:
    before = ports(swarm)
    declare(swarm, shop=shop(changed=False, taker=ingress(8090)))
    done = swarm.up("--target", "**Service::shop_taker", check=False)
    assert done.returncode != 0
    assert "blog_web" in done.stdout + done.stderr
    assert ports(swarm) == before


def test_renames_and_rotated_ports_converge_in_one_plain_up(swarm: Project) -> None:
    fixed = networks(swarm)["fixed"]["Id"]
    declare(swarm, {"fixed": {"attachable": False}}, shop=shop(changed=True, old=service()), site=blog(external=True))
    plan = cli(swarm, "plan").stdout
    assert any("shop_web" in line and "shop_front" in line for line in plan.splitlines()), plan
    assert any("shop_db" in line and "down" in line for line in plan.splitlines()), plan
    swarm.up()
    published = {"shop_a": [8082], "shop_b": [8083], "shop_c": [8081], "shop_front": [8080], "site_web": [8090]}
    assert ports(swarm) == {**published, "shop_db": [], "shop_api": [], "shop_old": []}
    assert running(swarm) == {"shop_db", "shop_api", "shop_old", "site_web"}
    now = networks(swarm)
    assert not {"shop_back", "blog_default"} & now.keys()
    assert now["shop_rear"]["IPAM"]["Config"][0]["Subnet"] == "10.77.0.0/24"
    assert now["site_default"]["IPAM"]["Config"][0]["Subnet"] == "10.78.0.0/24"
    assert now["fixed"]["Id"] == fixed
    swarm.up("--refresh", "--expect-no-changes")


def test_a_container_on_a_network_stops_its_replacement_before_anything_is_deleted(swarm: Project) -> None:
    swarm.ssh(MANAGER, "docker run -d --name visitor --network shop_open sleeper")
    before = {one["ID"] for one in inspect(swarm, "service")}
    changed = shop(changed=True, internal=True, old=service())
    declare(swarm, {"fixed": {"attachable": False}}, shop=changed, site=blog(external=True))
    output = swarm.refused()
    swarm.ssh(MANAGER, "docker rm -f visitor")
    assert "visitor" in output
    assert NODES[0] in output
    assert {one["ID"] for one in inspect(swarm, "service")} == before


def test_a_failing_service_blocks_neither_a_replacement_nor_a_removal(swarm: Project) -> None:
    broken = service(entrypoint=["/no/such/program"])
    site = blog(external=True)
    site["services"] = {"next": {**site["services"]["web"], "image": "localhost:1/missing"}}
    changed = shop(changed=True, internal=True, broken=broken)
    declare(swarm, {"fixed": {"attachable": False}}, shop=changed, site=site)
    done = cli(swarm, "up", "--yes")
    assert done.returncode != 0
    assert "shop_old" not in ports(swarm)
    # The engine stops a removed service's containers after it has answered.
    until(lambda: "shop_old" not in running(swarm), 60, "the end of the container of shop_old")
    assert running(swarm) == {"shop_db", "shop_api", "site_web"}, "site_web stays: its successor cannot start"
    assert networks(swarm)["shop_open"]["Internal"]
    assert any(line.startswith("removed") and "shop_old" in line for line in done.stdout.splitlines())
    last = done.stderr.splitlines()[-1]
    assert "shop_broken" in last
    assert "shop_api" not in last
