#!/bin/bash
# Behaves as the official image's documentation describes (docker-library/docs, postgres): on an empty volume, it creates
# POSTGRES_USER and POSTGRES_DB, and runs /docker-entrypoint-initdb.d on a server that listens only on its socket.
# Local connections are trusted, and others need the password.
set -eo pipefail
shopt -s nullglob
[ "$1" = postgres ] || exec "$@"
if [ "$(id -u)" = 0 ]; then
    mkdir -p "$PGDATA" && chown -R postgres "$PGDATA" && chmod 700 "$PGDATA"
    exec setpriv --reuid=postgres --regid=postgres --clear-groups "$0" "$@"
fi
if [ ! -s "$PGDATA/PG_VERSION" ]; then
    user=${POSTGRES_USER:-postgres}
    database=${POSTGRES_DB:-$user}
    initdb --username="$user" --pwfile=<(echo "${POSTGRES_PASSWORD:-$(<"$POSTGRES_PASSWORD_FILE")}")
    echo "listen_addresses = '*'" >>"$PGDATA/postgresql.conf"
    echo "host all all all scram-sha-256" >>"$PGDATA/pg_hba.conf"
    pg_ctl start --wait --options="-c listen_addresses=''"
    [ "$database" = postgres ] || createdb --username="$user" "$database"
    for file in /docker-entrypoint-initdb.d/*.sql; do
        psql --set ON_ERROR_STOP=1 --username="$user" --dbname="$database" --file="$file"
    done
    pg_ctl stop --wait
fi
exec "$@"
