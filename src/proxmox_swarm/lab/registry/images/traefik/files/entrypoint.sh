#!/bin/sh
# Options alone, or a command of Traefik, are for Traefik
case $1 in -* | healthcheck | version) set -- traefik "$@" ;; esac
exec "$@"
