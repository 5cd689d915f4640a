#!/bin/bash
# Starts Patroni, which starts PostgreSQL, at this node's address on the storage network.
set -eu
entry=$(sh /usr/local/bin/node.sh)
address=${entry#*=}

export PATRONI_NAME="${entry%%=*}"
export PATRONI_RESTAPI_LISTEN="$address:8008" PATRONI_RESTAPI_CONNECT_ADDRESS="$address:8008"
export PATRONI_POSTGRESQL_LISTEN="$address,127.0.0.1:5432" PATRONI_POSTGRESQL_CONNECT_ADDRESS="$address:5432"

install -d -m 700 -o postgres -g postgres /disk/postgres
exec setpriv --reuid=postgres --regid=postgres --init-groups patroni /etc/patroni.yaml
