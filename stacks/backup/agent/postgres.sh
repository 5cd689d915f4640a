#!/bin/bash
# Runs in a PostgreSQL container. `dump` prints all roles and databases, and `load` reads them into a new server.
set -eo pipefail
data=${PGDATA:-/var/lib/postgresql/data}
PGUSER=${POSTGRES_USER:-$(cat "${POSTGRES_USER_FILE:-/dev/null}")}
PGPASSWORD=${POSTGRES_PASSWORD:-$(cat "${POSTGRES_PASSWORD_FILE:-/dev/null}")}
export PGUSER=${PGUSER:-postgres} PGPASSWORD
unset PGHOST PGHOSTADDR # A file of variables is often shared with the application.

setting() { sed -n "$1p" "$data/postmaster.pid" 2>/dev/null; }
sql() { psql --no-psqlrc --no-password --quiet --set ON_ERROR_STOP=1 --set VERBOSITY=terse --dbname postgres "$@"; }

if [ "$1" = dump ]; then
  if [ -L "$data/pg_wal" ] || [ -n "$(ls "$data/pg_tblspc")" ]; then
    echo "the WAL or a tablespace is outside $data: write a dump to a volume instead" >&2 && exit 1
  fi
  PGPORT=$(setting 4) exec pg_dumpall --no-password --clean --if-exists
fi

# The image first runs a temporary server, which has no listen address.
until [ -n "$(setting 6)" ] && export PGPORT=$(setting 4) && pg_isready --quiet; do
  [ $SECONDS -lt 600 ] || { echo "PostgreSQL did not start within 10 minutes" >&2 && exit 1; }
  sleep 0.5
done
# The roles that the image has just created keep their passwords, because the secrets may have changed since the dump.
keep="SELECT format('ALTER ROLE %I PASSWORD %L;', rolname, rolpassword) FROM pg_authid WHERE rolpassword IS NOT NULL"
PASSWORDS=$(sql --no-align --tuples-only --command "$keep" < /dev/null)
{
  while IFS= read -r line; do # the roles precede the first database
    case $line in
    'DROP ROLE '*) ;;
    'CREATE ROLE '*) printf 'DO $role$ BEGIN %s EXCEPTION WHEN duplicate_object THEN END $role$;\n' "$line" ;;
    '\connect '*) printf '%s\n' "$PASSWORDS" "$line" && break ;;
    *) printf '%s\n' "$line" ;;
    esac
  done
  cat
} | sql > /dev/null
