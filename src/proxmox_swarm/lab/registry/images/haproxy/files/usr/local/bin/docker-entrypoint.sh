#!/bin/sh
# HAProxy with a master process, in the foreground; any other command as it is.
case $1 in -*) set -- haproxy "$@" ;; esac
if [ "$1" = haproxy ]; then
    shift
    set -- haproxy -W -db "$@"
fi
exec "$@"
