#!/bin/sh
# Runs a service's own dump or load command in its container. Without pipefail, `dump | gzip` would hide a failure.
if (set -o pipefail) 2> /dev/null; then exec sh -eo pipefail -c "$1"; fi
if command -v bash > /dev/null; then exec bash -eo pipefail -c "$1"; fi
case $1 in *'|'*) echo "this image's shell cannot detect a failure in a pipe: remove the pipe" >&2 && exit 1 ;; esac
exec sh -ec "$1"
