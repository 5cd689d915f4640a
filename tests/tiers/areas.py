"""Which slow tests concern which files: the table behind `make test-changed`."""

from __future__ import annotations

from tests.tiers.results import ROOT

#: `make test-upgrade`, which is not a pytest module.
UPGRADE = "upgrade"
PACKAGE = "src/proxmox_swarm/"

JOURNEYS = ["lab/journeys/*"]
HANDOVER = "lab/quorum/test_manager_handover"
MEMBERS = [HANDOVER, "lab/nodes/test_node_*", "lab/quorum/test_promotion_demotion", "lab/quorum/test_robots"]
QUORUM = ["lab/quorum/*", "lab/nodes/test_node_*", "lab/nodes/test_engine_upgrade", "lab/lab/test_chaos"]
DEPLOY, BUILD, REQUESTS = (f"lab/stacks/deploy/test_{name}" for name in ("deploy", "build", "requests"))
ONE_WRITER = "lab/stacks/deploy/test_one_writer"
FROM_COMPOSE = "lab/stacks/test_from_compose"
COMPOSE = [
    FROM_COMPOSE,
    "lab/stacks/test_same_as_docker",
    "lab/stacks/test_stack_deployment",
    "lab/stacks/shipped/test_lemp",
]
TRANSITIONS = "lab/stacks/transitions/*"
BUILD_COSTS = "lab/stacks/deploy/test_build_costs"
HOMES = "lab/stacks/test_data_homes"
DATA_LOSS = "lab/nodes/test_data_loss"
RESTORED_APP = "lab/recovery/test_restored_application"
WAITING = "lab/stacks/test_waiting_for_data"
DUMPS = ["lab/recovery/test_database_dumps", "lab/recovery/test_volume_backups", "contract/test_dump_recipes"]
SERVICES = [
    DEPLOY,
    BUILD,
    BUILD_COSTS,
    REQUESTS,
    HOMES,
    TRANSITIONS,
    "lab/stacks/test_service_convergence",
    "lab/stacks/test_bad_deployments",
    "lab/stacks/test_handover",
    "lab/stacks/test_stack_deployment",
    "lab/stacks/test_image_updates",
    "lab/stacks/test_example_app",
]
OBJECTS = [
    HOMES,
    DATA_LOSS,
    WAITING,
    "lab/stacks/test_networks_*",
    "lab/stacks/test_external_objects",
    "lab/stacks/test_volume_*",
]
SECRETS = ["lab/stacks/test_secret_sources", "contract/test_secret_set"]
VMS = [
    "lab/nodes/test_proxmox_changes",
    "lab/nodes/test_devices_and_backup_jobs",
    "lab/nodes/test_import_running_swarm",
    "lab/nodes/test_disks_in_files",
    "lab/recovery/test_deleted_machine",
    "lab/recovery/test_restored_vm",
]
RUNS = ["lab/up/*", "lab/nodes/test_proxmox_host_offline"]
RUNNER = [
    *RUNS,
    "contract/test_declared_in_python",
    "contract/test_shared_state",
    "contract/test_state_backend",
    "contract/test_inline_refresh",
    UPGRADE,
]
PYTHON_CLUSTER = "lab/up/test_python_cluster"
SINGLE_MANAGER = "lab/nodes/test_single_manager"
HOST_STATE = ["lab/up/test_first_up", "lab/nodes/test_*disk*", "lab/recovery/test_deleted_machine"]
PACKAGES = ["lab/lab/test_*_packages", "lab/nodes/test_engine_upgrade", "lab/nodes/test_system_update"]
FIREWALL = ["lab/nodes/test_firewall"]
GLUSTERFS = ["lab/stacks/test_glusterfs"]
SSH_KEYS = ["lab/nodes/test_ssh_keys"]
HOOKS = ["lab/nodes/test_hooks"]
LDAP = ["lab/nodes/test_ldap"]
FULL_KERNEL = "lab/stacks/test_full_kernel"
MOUNTS = [FULL_KERNEL]
VIRTUAL_IP = ["lab/nodes/test_virtual_ip"]
TUTORIAL = "lab/tutorial/test_tutorial"
SETUP = ["lab/lab/test_setup*"]
LAB = ["lab/lab/test_lab_*"]
CI = ["contract/test_ci_workflows", "contract/test_gitea"]
NODE_COMMANDS = ["lab/recovery/test_status*", "lab/nodes/test_system_update", "lab/up/test_first_up"]
RECOVERY_COMMANDS = ["lab/recovery/*", "lab/up/test_repair", "lab/nodes/test_proxmox_host_offline"]
SERVICE_COMMANDS = "lab/stacks/test_service_commands"
STACK_COMMANDS = [
    SERVICE_COMMANDS,
    "lab/stacks/test_stack_*",
    "lab/stacks/test_volume_move",
    "lab/stacks/test_image_updates",
]
HOSTS = ["lab/hosts/*"]
TOOLS = ["contract/*", "lab/lab/test_production_preview"]

#: Tests by the start of a changed file's path, without `PACKAGE`; the longest match counts.
#: Tests are patterns below tests/, without `.py`.
AREAS = {
    "__main__.py": JOURNEYS,
    "Makefile": [*JOURNEYS, *CI],
    "Pulumi.": [*JOURNEYS, "lab/up/test_first_up", "lab/lab/test_production_preview"],
    "pyproject.toml": TOOLS,
    "requirements/": [*TOOLS, *JOURNEYS],
    "requirements.txt": TOOLS,
    "runner/virtualenv": [*RUNNER, "contract/test_pulumi_install"],
    "setup.py": TOOLS,
    "__init__.py": TOOLS,
    "toolchain/": [*TOOLS, *LAB],
    "cli/": ["lab/up/test_first_up", "lab/recovery/test_status*"],
    "ci/": CI,
    "cli/commands/": ["lab/up/test_first_up", "lab/up/test_two_swarms"],
    "cli/commands/destroy": ["lab/up/test_destroy"],
    "cli/commands/plan": ["lab/up/test_plan_*", *CI],
    "cli/commands/selftest": ["lab/up/test_selftest*"],
    "cli/commands/status": ["lab/recovery/test_status*"],
    "cli/commands/init_ci": CI,
    "cli/commands/services": [SERVICE_COMMANDS],
    "cli/commands/volumes": ["lab/stacks/test_volume_move", SERVICE_COMMANDS],
    "host/remote/container_logs": [SERVICE_COMMANDS],
    "cli/output/": ["lab/up/test_first_up", "lab/recovery/test_status*"],
    "operations/": ["lab/up/test_first_up", "lab/up/test_two_swarms"],
    "operations/lab/": ["lab/up/test_two_swarms", *LAB],
    "operations/plan": ["lab/up/test_plan_*", *CI],
    "operations/status": ["lab/recovery/test_status*"],
    "operations/stacks/rebalance": ["lab/recovery/test_status*"],
    "cli/commands/doctor": ["lab/up/test_first_up", *SETUP],
    "operations/doctor": ["lab/up/test_first_up", *SETUP],
    "cli/commands/import_swarm": ["lab/nodes/test_import_running_swarm"],
    "operations/import_swarm": ["lab/nodes/test_import_running_swarm"],
    **dict.fromkeys(["cli/commands/nodes", "operations/nodes/"], NODE_COMMANDS),
    **dict.fromkeys(["cli/commands/recovery", "operations/recovery/"], RECOVERY_COMMANDS),
    **dict.fromkeys(["cli/commands/stacks", "operations/stacks/"], STACK_COMMANDS),
    **{key: [*SETUP, TUTORIAL] for key in ["cli/commands/new", "cli/commands/setup", "setup/"]},
    **dict.fromkeys(
        [
            "enroll/",
            "enroll/on_host/",
            "operations/enroll/",
            "cli/commands/enroll",
            "cli/enroll_",
            "setup/enrolled_hosts",
        ],
        HOSTS,
    ),
    "common/": JOURNEYS,
    "project/": ["lab/up/test_first_up", "lab/recovery/test_status*"],
    "operations/import_settings": ["lab/nodes/test_import_running_swarm"],
    "project/new_project/": ["contract/test_wheel", "contract/test_*_install", *CI, *SETUP, TUTORIAL],
    **{path: [TUTORIAL, FROM_COMPOSE] for path in ("project/catalog/", "operations/stacks/add", "cli/stacks_add")},
    "notices/": ["contract/test_alertmanager"],
    "plan/": [*CI, TRANSITIONS, "lab/up/test_plan_*", "lab/hosts/test_plan_on_hosts", TUTORIAL],
    **dict.fromkeys(["runner/", "runner/operations/", "runner/scope/"], RUNNER),
    "state/": [*RUNNER, "lab/recovery/*", "lab/hosts/test_recovery_on_hosts", "lab/hosts/test_changing_addresses"],
    "components/planning/checks/": [*RUNS, DATA_LOSS, TUTORIAL, UPGRADE],
    "selftest/": ["lab/up/test_selftest*"],
    "components/": [*RUNS, SINGLE_MANAGER, "lab/quorum/test_rolling_update", UPGRADE],
    "components/node_command": ["contract/test_other_providers"],
    "components/node_ref": ["contract/test_other_providers"],
    **{
        f"components/{folder}/": [*RUNS, HANDOVER, SINGLE_MANAGER, "lab/quorum/test_rolling_update", UPGRADE]
        for folder in ("base", "nodes", "planning")
    },
    "components/arguments/": [PYTHON_CLUSTER, "contract/test_library", "lab/stacks/test_example_app"],
    **{path: [PYTHON_CLUSTER, "contract/test_library"] for path in ("components/cluster_args", "examples/cluster/")},
    "testing.py": [],
    "components/virtual_machine": [*RUNS, *VMS, UPGRADE],
    "components/machines/": [*RUNS, *VMS, "lab/up/test_preview_equals_up", UPGRADE],
    "components/machines/proxmox/imported_vm": ["lab/nodes/test_import_running_swarm"],
    "components/features/": [*RUNS, *VIRTUAL_IP, UPGRADE],
    "components/features/ldap": LDAP,
    "components/planning/engine_upgrade": PACKAGES,
    "components/features/firewall": FIREWALL,
    "components/features/hook": HOOKS,
    "components/features/mount": MOUNTS,
    "components/machines/proxmox/firewall": FIREWALL,
    "components/features/glusterfs": GLUSTERFS,
    "components/service": [*SERVICES, UPGRADE],
    "components/stack.py": [*SERVICES, *OBJECTS, UPGRADE],
    "components/swarm_ref": ["lab/stacks/test_example_app", "lab/up/test_small_state"],
    "components/docker_stacks/": [*RUNS, *SERVICES, *OBJECTS, UPGRADE],
    "components/planning/ssh_keys": SSH_KEYS,
    "components/workloads": [*SERVICES, *OBJECTS, UPGRADE],
    "docs/tutorial.md": [TUTORIAL],
    "examples/": [*SETUP, "lab/stacks/test_example_app"],
    "host/": HOST_STATE,
    "host/authorized_keys": SSH_KEYS,
    "host/docker_install": PACKAGES,
    "host/features/glusterfs": GLUSTERFS,
    "host/features/hook": HOOKS,
    "host/features/ldap": LDAP,
    "host/features/mount": MOUNTS,
    "host/features/": [*FIREWALL, *VIRTUAL_IP],
    "host/public_keys": SSH_KEYS,
    "host/remote/": HOST_STATE,
    "host/remote/authorized_keys": SSH_KEYS,
    "host/remote/docker_install": PACKAGES,
    "host/remote/data_disk": [*HOST_STATE, UPGRADE],
    "host/remote/features/": HOST_STATE,
    "host/remote/features/gluster": GLUSTERFS,
    "host/remote/features/mount": MOUNTS,
    "host/remote/features/firewall": FIREWALL,
    "host/remote/features/ldap": LDAP,
    "host/remote/ports": ["lab/nodes/test_node_membership"],
    "host/remote/raft_position": ["lab/recovery/test_disaster_recovery"],
    "host/remote/shared/": [*PACKAGES, *HOST_STATE],
    "host/remote/swarm_files": [
        "lab/recovery/test_disaster_recovery",
        "lab/recovery/test_prepared_tasks",
        SINGLE_MANAGER,
    ],
    "host/remote/system_update": PACKAGES,
    "host/remote/features/virtual_ip": VIRTUAL_IP,
    "host/remote/volume_data": ["lab/stacks/test_volume_*", "lab/stacks/test_remote_transfers"],
    **{
        f"host/{path}": ["lab/stacks/test_volume_move", "lab/stacks/test_remote_transfers"]
        for path in ("remote/peer_stream", "ssh/pipe", "ssh/direct_pipe", "ssh/relayed_pipe")
    },
    **dict.fromkeys(
        ["host/presence", "components/nodes/offline", "components/nodes/offline_node", "providers/base/offline"], HOSTS
    ),
    "host/ssh/": ["lab/nodes/test_node_unreachable", "lab/up/test_first_up", "lab/up/test_outages"],
    "common/outage": ["lab/nodes/test_node_unreachable", "lab/nodes/test_proxmox_host_offline", "lab/up/test_outages"],
    "host/system_update": PACKAGES,
    "lab/": [*LAB, *JOURNEYS],
    **dict.fromkeys(["host/claim", "host/remote/host_claim", "swarm/membership/admission"], HOSTS),
    **dict.fromkeys(
        ["components/planning/checks/host_", "providers/nodes/host_claim", "providers/swarm/departure"], HOSTS
    ),
    **dict.fromkeys(["setup/hosts", "setup/host_stack", "cli/commands/hosts", "cli/host_keys", "host/ssh/scan"], HOSTS),
    **dict.fromkeys(["host/prerequisites", "operations/host_checks", "runner/project_file"], HOSTS),
    **dict.fromkeys(["lab/bare_hosts", "lab/host_cli", "components/machines/existing_host"], HOSTS),
    **dict.fromkeys(
        [
            "host/label_facts",
            "host/locate",
            "host/remote/leave_swarm",
            "host/remote/features/route_wait",
            "components/features/route_wait",
            "providers/base/logins",
            "host/remote/label_facts",
            "components/planning/fact_labels",
            "providers/swarm/member_facts",
        ],
        HOSTS,
    ),
    "lab/image/": [*LAB, *JOURNEYS],
    "lab/machines/": [*LAB, *JOURNEYS],
    "lab/pve/": [*LAB, *SETUP, "lab/nodes/test_proxmox_changes"],
    "lab/qemu/": [],  # only `make test-vms` has time for real VMs
    "lab/registry/": ["lab/stacks/shipped/*"],
    "lab/vm/": MOUNTS,
    "providers/": [*RUNS, UPGRADE],
    "providers/nodes/": ["lab/up/test_renamed_stack", *HOST_STATE, *VMS, UPGRADE],
    "providers/nodes/firewall": FIREWALL,
    "providers/nodes/gluster": GLUSTERFS,
    "providers/nodes/hook": HOOKS,
    "providers/nodes/ldap": LDAP,
    "providers/nodes/mount": MOUNTS,
    "providers/nodes/virtual_ip": VIRTUAL_IP,
    "providers/nodes/vm_firewall": FIREWALL,
    "providers/base/": [
        HANDOVER,
        *RUNS,
        "lab/quorum/test_rolling_update",
        "lab/nodes/test_disks_in_files",
        SINGLE_MANAGER,
        UPGRADE,
    ],
    "providers/swarm/": [*QUORUM, SINGLE_MANAGER, UPGRADE],
    "providers/workarounds/": [
        *RUNS,
        "contract/test_version_ranges",
        "contract/test_library",
        "contract/test_inline_refresh",
        UPGRADE,
    ],
    "providers/workloads/": [*SERVICES, *OBJECTS, UPGRADE],
    "proxmox/": [*VMS, *SETUP],
    "proxmox/api/": [*VMS, *SETUP, "lab/nodes/test_proxmox_host_offline"],
    "proxmox/data_disk": ["lab/nodes/test_disks_in_files", SINGLE_MANAGER],
    "proxmox/firewall": FIREWALL,
    "settings/": ["lab/up/test_first_up", UPGRADE],
    **dict.fromkeys(["cli/commands/secret", "cli/secret_input", "operations/secrets", "runner/encryption"], SECRETS),
    **dict.fromkeys(["settings/secret_commands", "runner/secret_values", "components/docker_stacks/command_"], SECRETS),
    "settings/checks/": JOURNEYS,
    "settings/daemon/": ["lab/up/test_first_up"],
    "settings/rules/": JOURNEYS,
    "settings/schema/": [*JOURNEYS, UPGRADE],
    **{
        path: [
            "lab/recovery/test_volume_backups",
            RESTORED_APP,
            "lab/stacks/shipped/test_backup",
            "lab/recovery/test_usable_backups",
        ]
        for path in ("swarm/transfer/backups/", "operations/stacks/backups", "cli/volume_backups", "plan/backups")
    },
    **{path: ["lab/recovery/test_status_effects"] for path in ("host/probes", "host/remote/probes")},
    **{path: [RESTORED_APP] for path in ("swarm/transfer/move/job", "swarm/status/of_stacks", "host/output")},
    "stacks/backup/": [
        "lab/recovery/test_usable_backups",
        "lab/recovery/test_volume_backups",
        "lab/stacks/shipped/test_backup",
        "lab/stacks/shipped/test_postgres",
    ],
    **{f"stacks/backup/agent/{name}.sh": DUMPS for name in ("dump", "mysql", "postgres", "ready")},
    **{
        f"swarm/transfer/backups/{name}": [*DUMPS, "lab/stacks/shipped/test_backup"]
        for name in ("dump_load", "staging")
    },
    "stacks/common/": ["lab/stacks/shipped/test_postgres", "lab/stacks/shipped/test_lemp"],
    "stacks/core/": ["lab/stacks/shipped/test_lemp"],
    "stacks/edge/": ["lab/stacks/shipped/test_lemp"],
    "stacks/mirror/": ["lab/stacks/test_stack_commands"],
    "stacks/monitoring/": ["lab/stacks/shipped/test_monitoring"],
    "stacks/portainer/": [],  # the lab has no image for it
    "stacks/postgres/": ["lab/stacks/shipped/test_postgres"],
    "stacks/seaweedfs/": ["lab/stacks/shipped/test_seaweedfs"],
    "stacks/storage/": ["lab/stacks/shipped/test_lemp"],
    "stacks/swarmpit/": [],  # the lab has no image for it
    "stacks/traefik/": ["lab/stacks/shipped/test_traefik", TUTORIAL, REQUESTS],
    "swarm/": JOURNEYS,
    "swarm/cluster/": [
        "lab/quorum/test_autolock",
        "lab/quorum/test_swarm_settings",
        "lab/quorum/test_token_*",
        *MEMBERS,
    ],
    "swarm/engine/": QUORUM,
    "swarm/membership/": [*QUORUM, SINGLE_MANAGER],
    "swarm/objects/": OBJECTS,
    "swarm/objects/labels": SERVICES,
    "swarm/objects/placement": SERVICES,
    "swarm/data/": [*OBJECTS, TRANSITIONS, "lab/stacks/test_handover"],
    "swarm/quorum/": QUORUM,
    "swarm/recovery/": ["lab/recovery/*", SINGLE_MANAGER, "lab/nodes/test_proxmox_host_offline"],
    "swarm/services/": [*SERVICES, "lab/stacks/test_stack_commands", SERVICE_COMMANDS],
    **dict.fromkeys(
        ["compose/", "compose/capacity/", "compose/policy/", "compose/resolve/", "compose/translate/"], COMPOSE
    ),
    **{
        path: [BUILD, BUILD_COSTS, TUTORIAL]
        for path in ("compose/build/", "compose/translate/builds", "host/images", "host/remote/image_")
    },
    "host/ssh/dialog": [BUILD, BUILD_COSTS],
    **{path: [BUILD] for path in ("compose/translate/migrations", "operations/stacks/run")},
    **{
        f"{folder}/deploy": [DEPLOY, BUILD]
        for folder in ("cli/commands", "operations/stacks", "runner/operations", "components/planning")
    },
    **{
        path: [DEPLOY]
        for path in ("state/deploy_scope", "components/planning/kept", "components/planning/checks/other_changes")
    },
    "swarm/membership/drain": [*MEMBERS, REQUESTS, WAITING],
    "compose/shipped/": ["lab/stacks/test_stack_values"],
    **{path: ["lab/stacks/test_stack_values"] for path in ("compose/first_start", "components/docker_stacks/values")},
    "tests/lab/stacks/deploy/": [DEPLOY, BUILD, BUILD_COSTS, REQUESTS, TUTORIAL, ONE_WRITER],
    **dict.fromkeys(
        ("swarm/services/one_writer", "swarm/services/running_jobs", "swarm/data/shared_data"),
        (ONE_WRITER, TRANSITIONS, DEPLOY),
    ),
    "compose/export/": ["lab/stacks/test_stack_import"],
    "swarm/transfer/": ["lab/stacks/test_volume_move", "lab/stacks/test_remote_transfers", WAITING],
    **{
        path: [*OBJECTS, TRANSITIONS]
        for path in (
            "swarm/services/homing",
            "swarm/data/home",
            "swarm/data/data_survey",
            "host/storage",
            "host/remote/storage",
        )
    },
    **{
        path: [DATA_LOSS, TRANSITIONS]
        for path in ("swarm/data/node_loss", "providers/nodes/node_data", "components/planning/checks/node_events")
    },
    **{path: [WAITING] for path in ("swarm/services/restart_loss", "swarm/services/rollout/data_health")},
    "swarm/status/": [WAITING, "lab/recovery/test_status*", "lab/up/test_first_up"],
    "tests/chaos/": ["lab/lab/test_chaos"],
    "tests/contract/": ["contract/*"],
    "tests/forge": CI,
    "tests/lab/": JOURNEYS,
    "tests/lab/stacks/samples/": ["lab/stacks/test_same_as_docker"],
    "tests/lab/stacks/shipped/": ["lab/stacks/shipped/*", TUTORIAL],
    "tests/lab/stacks/transitions/": [TRANSITIONS],
    "tests/lab/tutorial/": [TUTORIAL],
    "tests/lab/up/comments/": ["lab/up/test_plan_equals_up"],
    "tests/upgrade/": [UPGRADE],
    # `make test-quick` is enough for these.
    **{path: [] for path in (".", "docs/", "LICENSE", "README.md", "tests/")},
}
#: Nearly every module imports these. The journeys use them enough to show that they work.
COMMON_HELPERS = {f"tests/lab/{name}.py" for name in ("conftest", "factory", "project", "support")}


def expand(pattern):
    """The test modules that a pattern of the table stands for."""
    if pattern == UPGRADE:
        return {UPGRADE}
    return {str(path.relative_to(ROOT)) for path in ROOT.glob(f"tests/{pattern}.py") if path.name.startswith("test_")}


def lab_modules():
    """All lab modules but those with real VMs, which only `make test-all` runs."""
    return expand("lab/**/*") - vm_modules()


def vm_modules():
    return expand("lab/vms/*")


def area_of(path):
    """The entry of the table for a file; None if there is none."""
    return max((start for start in AREAS if path.removeprefix(PACKAGE).startswith(start)), key=len, default=None)


def concerning(path):
    """The slow tests that a change of this file calls for. All of them if the table does not know the file."""
    if path.rpartition("/")[2].startswith("test_") and path.startswith(("tests/lab/", "tests/contract/")):
        return {path} - vm_modules() if (ROOT / path).exists() else set()
    if path.startswith("tests/lab/") and path not in COMMON_HELPERS and (users := _importers(path)):
        return users
    area = area_of(path)
    if area is None:
        return lab_modules() | {UPGRADE}
    return {module for pattern in AREAS[area] for module in expand(pattern)}


def _importers(helper):
    package, _, name = helper.removesuffix(".py").replace("/", ".").rpartition(".")
    imports = (f"from {package}.{name} import", f"from {package} import {name}")
    return {module for module in lab_modules() if any(line in (ROOT / module).read_text() for line in imports)}
