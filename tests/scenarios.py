"""A pytest plugin for scenarios: modules whose tests are steps that build on each other.

Selecting a step, by `--about`, `-k` or its node id, also runs the steps before it. After a step fails, the later ones are
skipped, so the one failure names the step that broke.
"""

from __future__ import annotations

from pathlib import Path

import pytest

#: The node ids given on the command line, by file.
NAMED = pytest.StashKey[dict[Path, list[str]]]()
FAILED_STEP = pytest.StashKey[str]()


def pytest_addoption(parser):
    parser.addoption(
        "--about", default="", metavar="WORDS", help="only tests whose path or name has all these words: removal"
    )


@pytest.hookimpl(tryfirst=True)
def pytest_collection(session):
    """Collect a named test's whole file: pytest would not see the earlier steps otherwise."""
    config, named, whole_paths = session.config, {}, set()
    for argument in config.args:
        path, _, name = argument.partition("::")
        file = (config.invocation_params.dir / path).resolve()
        named.setdefault(file, []).append(name) if name else whole_paths.add(file)
    config.stash[NAMED] = {
        file: names for file, names in named.items() if whole_paths.isdisjoint((file, *file.parents))
    }
    config.args = list(dict.fromkeys(argument.partition("::")[0] for argument in config.args))


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_collection_modifyitems(config, items):
    collected = list(items)
    for file, names in config.stash[NAMED].items():
        for name in names:
            if not any(item.path.resolve() == file and _is_named(item, name) for item in items):
                raise pytest.UsageError(f"not found: {file}::{name}")
    yield  # -k and -m
    chosen = {item for item in items if _is_selected(item)}
    last_step = {item.path: place for place, item in enumerate(collected) if item in chosen and is_step(item)}
    kept = [item for place, item in enumerate(collected) if item in chosen or place < last_step.get(item.path, 0)]
    config.hook.pytest_deselected(items=list(set(items) - set(kept)))
    # The long modules start first, so that none is left to a single process at the end.
    items[:] = sorted(kept, key=lambda item: not item.get_closest_marker("long"))


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item):
    report = yield
    if report.failed and is_step(item):
        item.getparent(pytest.Module).stash[FAILED_STEP] = item.name
    return report


def pytest_runtest_setup(item):
    if failed := item.getparent(pytest.Module).stash.get(FAILED_STEP, None):
        pytest.skip(f"not run: the earlier step {failed} failed")


def is_step(item):
    return item.get_closest_marker("scenario") is not None


def _is_selected(item):
    names = item.config.stash[NAMED].get(item.path.resolve())
    if names and not any(_is_named(item, name) for name in names):
        return False
    return all(word in _normalize(item.nodeid) for word in _normalize(item.config.getoption("about")).split())


def _is_named(item, name):
    test_name = item.nodeid.partition("::")[2]
    return test_name == name or test_name.startswith((f"{name}[", f"{name}::"))


def _normalize(text):
    return text.lower().replace("_", " ").replace("-", " ")
