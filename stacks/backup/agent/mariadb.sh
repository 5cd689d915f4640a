#!/bin/bash
# Runs in a MariaDB container. `dump` prints all users and databases, and `load` reads them into a new server.
set -eo pipefail

value() { # The image accepts four spellings of each variable.
  for name in "MARIADB_$1" "MYSQL_$1"; do
    file=${name}_FILE
    if [ -n "${!name}" ]; then printf %s "${!name}" && return; fi
    if [ -n "${!file}" ]; then cat "${!file}" && return; fi
  done
}
sql() { mariadb --user="$user" --protocol=socket --batch --skip-column-names --max-allowed-packet=1G "$@"; }

user=root MYSQL_PWD=$(value ROOT_PASSWORD) databases=(--all-databases)
if [ -n "$(value RANDOM_ROOT_PASSWORD)$(value ROOT_PASSWORD_HASH)" ]; then # root's password is unknown
  user=$(value USER) MYSQL_PWD=$(value PASSWORD)
fi
export MYSQL_PWD
unset MYSQL_HOST MARIADB_HOST # A file of variables is often shared with the application.

if [ "$1" = dump ]; then
  if [ "$user" != root ]; then
    names=$(sql --raw --execute 'SHOW DATABASES' | grep -Evx 'information_schema|performance_schema|mysql|sys')
    all=$(ls "$(sql --execute 'SELECT @@datadir')"*/db.opt | grep -Evc '/(performance_schema|mysql|sys)/db.opt$')
    mapfile -t databases <<< "--databases"$'\n'"$names"
    [ ${#databases[@]} -gt "$all" ] || { echo "$user cannot read all databases, and root's password is unknown" >&2 && exit 1; }
  fi
  exec mariadb-dump --user="$user" --protocol=socket --single-transaction --routines --events --hex-blob \
    --max-allowed-packet=1G --add-drop-database "${databases[@]}"
fi

# The image first runs a temporary server without networking.
until [ "$(sql --execute 'SELECT @@skip_networking' < /dev/null 2> /dev/null)" = 0 ]; do
  [ $SECONDS -lt 600 ] || { echo "MariaDB did not start within 10 minutes" >&2 && exit 1; }
  sleep 0.5
done
if [ "$user" != root ]; then
  sql
else # The users that the image has just created keep their passwords, because the secrets may have changed since the dump.
  {
    echo 'CREATE DATABASE _restore; CREATE TABLE _restore.users AS SELECT * FROM mysql.global_priv;'
    cat
    echo "UPDATE mysql.global_priv loaded JOIN _restore.users fresh USING (Host, User)
            SET loaded.Priv = JSON_SET(fresh.Priv, '\$.access', CAST(JSON_VALUE(loaded.Priv, '\$.access') AS UNSIGNED));
          INSERT IGNORE INTO mysql.global_priv SELECT * FROM _restore.users; DROP DATABASE _restore;"
  } | sql
fi
