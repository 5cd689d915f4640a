#!/bin/sh
# Runs /docker-entrypoint.d/*.sh before nginx, as the official image does.
set -e
case $1 in nginx*)
    for script in /docker-entrypoint.d/*.sh; do
        [ ! -x "$script" ] || "$script"
    done ;;
esac
exec "$@"
