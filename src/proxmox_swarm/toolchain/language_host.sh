#!/bin/sh
# Start the Python language host that was built from Go modules. It expects the project's `virtualenv` as a flag, which
# the CLI no longer passes. Without the flag, `pulumi install` turns the project's folder itself into an environment.
# With the flag, this host would look for the user's chosen Python inside the environment, even if it is a path.
case ${PULUMI_PYTHON_CMD:-} in */*) exec "$0-bin" "$@" ;; esac
root=$PWD
while [ -n "$root" ] && [ ! -f "$root/Pulumi.yaml" ]; do root=${root%/*}; done
quote="\"'"
pattern="^[^#]*[ {,][$quote]?virtualenv[$quote]?: *[$quote]?([^$quote,}#]*[^$quote,}#[:space:]]).*"
virtualenv=$(sed -n -E "/$pattern/{s//\\1/p;q;}" "$root/Pulumi.yaml" 2>/dev/null)
exec "$0-bin" -root="${root:-$PWD}" -virtualenv="$virtualenv" "$@"
