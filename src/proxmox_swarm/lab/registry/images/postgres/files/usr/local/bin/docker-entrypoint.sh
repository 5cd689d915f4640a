#!/bin/bash
# Behaves as the official image's documentation describes (docker-library/docs, postgres): on an empty volume, it creates
# POSTGRES_USER and POSTGRES_DB, and runs /docker-entrypoint-initdb.d on a server that listens only on its socket.
# Local connections are trusted, and others need the password.
set -eo pipefail
shopt -s nullglob
case $1 in -*) set -- postgres "$@" ;; esac
[ "$1" = postgres ] || exec "$@"
if [ "$(id -u)" = 0 ]; then
    mkdir -p "$PGDATA" && chown -R postgres "$PGDATA" && chmod 700 "$PGDATA"
    exec setpriv --reuid=postgres --regid=postgres --clear-groups "$0" "$@"
fi
if [ ! -s "$PGDATA/PG_VERSION" ]; then (
    export PGUSER=${POSTGRES_USER:-$(cat "${POSTGRES_USER_FILE:-/dev/null}")}
    export PGUSER=${PGUSER:-postgres} PGPASSWORD=${POSTGRES_PASSWORD:-$(<"$POSTGRES_PASSWORD_FILE")}
    export POSTGRES_USER=$PGUSER POSTGRES_DB=${POSTGRES_DB:-$PGUSER}
    initdb --username="$PGUSER" --pwfile=<(echo "$PGPASSWORD") $POSTGRES_INITDB_ARGS
    echo "listen_addresses = '*'" >>"$PGDATA/postgresql.conf"
    echo "host all all all scram-sha-256" >>"$PGDATA/pg_hba.conf"
    pg_ctl start --wait --options="$(printf '%q ' "${@:2}" -c listen_addresses= -p "${PGPORT:-5432}")"
    [ "$POSTGRES_DB" = postgres ] || createdb "$POSTGRES_DB"
    for file in /docker-entrypoint-initdb.d/*; do
        case $file in
        *.sh) if [ -x "$file" ]; then "$file"; else . "$file"; fi ;;
        *.sql) psql --set ON_ERROR_STOP=1 --dbname="$POSTGRES_DB" --file="$file" ;;
        esac
    done
    pg_ctl stop --wait
) fi
exec "$@"
