"""Generate the workflows for GitHub Actions. Forgejo and Gitea use the same format."""

from __future__ import annotations

from proxmox_swarm.ci import scripts
from proxmox_swarm.ci.spec import Deploy, Forge, Spec

#: The default runner label of each forge.
LABELS = {Forge.GITHUB: "ubuntu-24.04", Forge.FORGEJO: "docker", Forge.GITEA: "ubuntu-latest"}
#: The plan job's image on Forgejo and Gitea. Their default may have a Python older than 3.11, and actions need Node.js.
IMAGE = "docker.io/library/node:22-bookworm"
ON_DEFAULT_BRANCH = "github.ref == format('refs/heads/{0}', github.event.repository.default_branch)"


def workflows(spec: Spec) -> dict[str, dict[str, object]]:
    """Return the content of each job's workflow file.

    Each trigger has its own file, because Gitea 1.25 evaluates a job's ``if`` on the runner. In a shared file, every
    event would queue the jobs of the deployment runner, and stay pending while that runner is off.
    """
    jobs: dict[str, tuple[object, object]] = {"plan": ({"pull_request": {}}, _plan(spec))}
    if spec.runner:
        jobs["drift"] = {"schedule": [{"cron": "17 3 * * *"}]}, _drift(spec)
        jobs["up"] = _up_trigger(spec), _up(spec)
    return {
        name: {
            "name": "swarm" if name == "plan" else f"swarm {name}",  # branch protection rules name the plan's check
            "on": trigger,
            "permissions": {"contents": "read"},
            "jobs": {name: job},
        }
        for name, (trigger, job) in jobs.items()
    }


def _up_trigger(spec: Spec) -> dict[str, object]:
    if spec.deploy is Deploy.MERGE:
        return {"push": {"branches": [spec.branch]}}
    stack = {"description": "Stack to deploy", "type": "choice", "required": True}
    choices = {"options": list(spec.stacks), "default": spec.stacks[0]}
    return {"workflow_dispatch": {"inputs": {"stack": stack | choices}}}


def _plan(spec: Spec) -> dict[str, object]:
    names = (*scripts.STATE, *map(scripts.passphrase_of, spec.stacks), scripts.CA)
    secrets = {name: f"${{{{ secrets.{name} }}}}" for name in names}
    cache = {"path": "~/.cache/proxmox-swarm", "key": f"swarm-${{{{ hashFiles('{spec.layout.versions}') }}}}"}
    return {
        "runs-on": spec.plan_runner or LABELS[spec.forge],
        **({} if spec.plan_runner or spec.forge is Forge.GITHUB else {"container": {"image": IMAGE}}),
        "permissions": {"contents": "read", "pull-requests": "write"},
        "strategy": _each_stack(spec),
        "steps": [
            {"name": "Install system packages", "run": scripts.PACKAGES},
            _checkout(spec),
            _action(spec, "actions/cache@v4", cache),
            *_run(spec, "Plan", scripts.plan(spec.stacks), GITHUB_TOKEN="${{ github.token }}", **secrets),  # noqa: S106
        ],
    }


def _drift(spec: Spec) -> dict[str, object]:
    # `drift` and `up` use no cache: the runner keeps its tools, and must not run tools cached by a pull request's job.
    return {
        "runs-on": spec.runner,
        "strategy": _each_stack(spec),
        "steps": [_checkout(spec), *_run(spec, "Check for drift", scripts.DRIFT)],
    }


def _up(spec: Spec) -> dict[str, object]:
    if spec.deploy is Deploy.MERGE:
        group, steps = "swarm-up", _run(spec, "Deploy", scripts.up(spec.stacks), stack=None)
    else:
        stack = "${{ github.event.inputs.stack }}"
        group, steps = f"swarm-{stack}", _run(spec, "Deploy", scripts.up(), stack=stack)
    return {
        "if": ON_DEFAULT_BRANCH,
        "runs-on": spec.runner,
        **({"environment": "production"} if spec.forge is Forge.GITHUB else {}),
        "concurrency": {"group": group, "cancel-in-progress": False},
        "steps": [_checkout(spec), *steps],
    }


def _each_stack(spec: Spec) -> dict[str, object]:
    return {"fail-fast": False, "matrix": {"stack": list(spec.stacks)}}


def _checkout(spec: Spec) -> dict[str, object]:
    return _action(spec, "actions/checkout@v4", {"persist-credentials": False})


def _action(spec: Spec, name: str, inputs: object) -> dict[str, object]:
    return {"uses": name if spec.forge is Forge.GITHUB else f"https://github.com/{name}", "with": inputs}


def _run(
    spec: Spec, name: str, script: str, stack: str | None = "${{ matrix.stack }}", **secrets: str
) -> list[dict[str, object]]:
    """Return the steps that install the project and run a script. Values are passed as variables to prevent injection."""
    folder = {"working-directory": str(spec.layout.folder)} if spec.layout.nested else {}
    variables = {"env": {"STACK": stack, **secrets}} if stack else {}
    return [
        {"name": "Install proxmox-swarm", **folder, "run": scripts.install(spec.layout)},
        {"name": name, **folder, "run": script, **variables},
    ]
