#!/bin/sh
# PULUMI_PYTHON_CMD of the lab tests. Before each run Pulumi has pip list the packages, which takes half a second and
# tells the same hundreds of times: for the project's own environment pip is asked once after each `make venv`.
set -eu
python=$(command -v python3)
venv=${0%/*}/../../.venv
if [ "$*" = "-m pip list -v --format json" ] && [ "${python%/*}" -ef "$venv/bin" ] && [ -z "${PYTHONPATH:-}" ]; then
    kept=$venv/pip-list.json
    if ! [ "$kept" -nt "$venv/.ready" ]; then
        "$python" "$@" >"$kept.$$"
        mv "$kept.$$" "$kept"
    fi
    exec cat "$kept"
fi
exec "$python" "$@"
