#!/bin/bash
# Runs in a PostgreSQL container. `dump` prints all roles and databases. `load` empties a new server, and reads them into it.
set -eo pipefail
data=${PGDATA:-/var/lib/postgresql/data}
PGUSER=${POSTGRES_USER:-$(cat "${POSTGRES_USER_FILE:-/dev/null}")}
PGPASSWORD=${POSTGRES_PASSWORD:-$(cat "${POSTGRES_PASSWORD_FILE:-/dev/null}")}
export PGUSER=${PGUSER:-postgres} PGPASSWORD
unset PGHOSTADDR PGSERVICE PGOPTIONS # A file of variables is often shared with the application.

fail() { echo "$*" >&2 && exit 1; }
setting() { sed -n "$1p" "$data/postmaster.pid" 2> /dev/null || true; }
locate() { export PGPORT="$(setting 4)" PGHOST="$(setting 5)" && : "${PGHOST:=localhost}"; }
# Without `terse`, psql also prints the statement or the row that fails, which may contain passwords.
sql() { psql --no-psqlrc --no-password --quiet --no-align --tuples-only --set ON_ERROR_STOP=1 --set VERBOSITY=terse "$@"; }

if [ "$1" = dump ]; then
  if [ -L "$data/pg_wal" ] || [ -n "$(ls "$data/pg_tblspc")" ]; then
    fail "the WAL or a tablespace is outside $data: write a dump to a volume instead"
  fi
  locate
  exec pg_dumpall --no-password --clean --if-exists
fi
[ "$1" = load ] || fail "usage: postgres.sh dump|load"

# The image first runs a temporary server, which has no listen address and is not the container's first process.
until { [ -n "$(setting 6)" ] || [ "$(setting 1)" = 1 ]; } && locate && pg_isready --quiet; do
  [ $SECONDS -lt 600 ] || fail "PostgreSQL did not start within 10 minutes"
  sleep 0.5
done
export LC_ALL=C PGDATABASE=proxmox_swarm_restore
export PGOPTIONS='-c client_min_messages=error -c statement_timeout=0 -c default_transaction_read_only=off'
create="CREATE DATABASE $PGDATABASE TEMPLATE template0"
sql --dbname postgres <<< "$create" 2> /dev/null || sql --dbname template1 <<< "$create"

# The roles that the image has just created keep their passwords, because the secrets may have changed since the dump.
passwords=$(sql <<< "SELECT format('UPDATE pg_catalog.pg_authid SET rolpassword = %L WHERE rolname = %L;', rolpassword, rolname)
  FROM pg_authid WHERE rolpassword IS NOT NULL")

# Remove what the init scripts have created. A database that allows no connections stays, because no dump has it.
sql > /dev/null << 'SQL'
CREATE TEMPORARY TABLE old AS SELECT datname FROM pg_database
  WHERE datname IN ('postgres', 'template1') OR datallowconn AND datname NOT IN ('template0', current_database());
UPDATE pg_database SET datallowconn = false, datistemplate = false WHERE datname IN (TABLE old);
SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE datname IN (TABLE old); -- the workers of extensions
SELECT format('DROP DATABASE %I', datname) FROM old \gexec
SELECT format('ALTER ROLE %I RESET ALL', rolname) FROM pg_roles WHERE rolname !~ '^pg_' \gexec
CREATE TEMPORARY TABLE roles AS SELECT rolname FROM pg_roles WHERE rolname !~ '^pg_' AND rolname <> current_user
  AND oid NOT IN (SELECT refobjid FROM pg_shdepend WHERE dbid <> 0 OR classid = 'pg_database'::regclass);
SELECT format('DROP OWNED BY %I', rolname) FROM roles \gexec
SELECT format('DROP ROLE %I', rolname) FROM roles \gexec
-- The dump begins by dropping these two.
CREATE DATABASE template1 TEMPLATE template0 ALLOW_CONNECTIONS false IS_TEMPLATE true;
CREATE DATABASE postgres TEMPLATE template0 ALLOW_CONNECTIONS false;
-- What timescaledb_pre_restore() sets, for databases that do not exist yet. Other servers ignore it.
ALTER ROLE ALL SET timescaledb.restoring = on;
SQL

adapt() { # the roles, which precede the first database
  while IFS= read -r line; do
    case $line in
    'DROP ROLE '*) ;;
    'CREATE ROLE '*) printf 'DO $role$ BEGIN %s EXCEPTION WHEN duplicate_object THEN END $role$;\n' "$line" ;;
    'GRANT '*' GRANTED BY '*';') # Only the first superuser may grant any role, and that is another one if POSTGRES_USER differs.
      printf 'DO $role$ BEGIN %s EXCEPTION WHEN insufficient_privilege THEN %s; END $role$;\n' "$line" "${line% GRANTED BY *}" ;;
    '\connect '*) printf '%s\n' "$passwords" "$line" && break ;;
    *) printf '%s\n' "$line" ;;
    esac
  done
  cat
}
end=$({ tee /dev/fd/3 | adapt | sql > /dev/null; } 3>&1 | tail -c 200)
case $end in *'-- PostgreSQL database cluster dump complete'*) ;; *) fail "the dump is incomplete: its last line is missing" ;; esac

sql <<< "ALTER ROLE ALL RESET timescaledb.restoring; ALTER DATABASE template1 ALLOW_CONNECTIONS true;
  ALTER DATABASE postgres ALLOW_CONNECTIONS true"
sql --dbname postgres <<< "DROP DATABASE $PGDATABASE; CHECKPOINT" # The server may be killed before it has shut down.
