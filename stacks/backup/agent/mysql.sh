#!/bin/bash
# Runs in a MySQL or MariaDB container, of any version: the name of an image or a label does not tell them apart.
# `dump` prints all users and databases. `load` empties a new server, and reads them into it.
set -eo pipefail
unset MYSQL_HOST MARIADB_HOST # A file of variables is often shared with the application.

fail() { echo "$*" >&2 && exit 1; }
value() { # The images accept four spellings of each variable.
  for name in "MARIADB_$1" "MYSQL_$1"; do
    file=${name}_FILE
    if [ -n "${!name}" ]; then printf %s "${!name}" && return; fi
    if [ -n "${!file}" ]; then cat "${!file}" && return; fi
  done
}
literal() { printf "UNHEX('%s')" "$(printf %s "$1" | od -An -v -tx1 | tr -d ' \n')"; }
client=$(command -v mariadb || command -v mysql) || fail "the image has neither the client mariadb nor mysql"
dumper=$(command -v mariadb-dump || command -v mysqldump) || fail "the image has neither mariadb-dump nor mysqldump"

sql() { # The client also prints a statement that fails, which may contain passwords.
  { "$client" "${login[@]}" --batch --raw --skip-column-names "$@" 2>&1 >&4 |
    sed -n "/^ERROR [0-9]\|^[^ ]*\(mysql\|mariadb\): /{s/ near '.*//;p;}" >&2; } 4>&1
}
ask() { sql --execute "$1" < /dev/null; }
log_in() { # The service's command may move the socket, which a client's configuration would not know.
  socket=$(sed -n '/mysqlx/d; s|^[^/]* 00010000 [^/]*/|/|p' /proc/net/unix | sed -n 1p)
  login=(--user="$1" --host=localhost --protocol=socket ${socket:+--socket="$socket"} --max-allowed-packet=1G)
  export MYSQL_PWD=$2
  refusal=$(ask 'DO 0' 2>&1)
}
own_databases() { ask 'SHOW DATABASES' | sed '/^\(information_schema\|performance_schema\|mysql\|sys\|#mysql50#.*\)$/d'; }
has_global_priv() { [ -n "$(ask "SHOW TABLES FROM mysql LIKE 'global_priv'")" ]; } # MariaDB 10.4 and later

dump_databases() {
  options=(--single-transaction --routines --events --hex-blob --comments --no-tablespaces --add-drop-database)
  exec "$dumper" "${login[@]}" "${options[@]}" "${without_gtids[@]}" "$@"
}

dump_accounts() { # As rows, because MySQL does not let a dump replace its system tables with those of another version.
  tables=$(ask 'SHOW TABLES FROM mysql' | grep -Ex 'user|db|[a-z]+s_priv|global_grants|default_roles|role_edges|roles_mapping')
  echo "SET NAMES utf8, sql_mode = '';"
  for table in $tables; do
    case $table in
    global_grants) echo "DELETE FROM mysql.$table WHERE User <> 'root' AND User NOT LIKE 'mysql.%';" ;; # new in each version
    *) echo "DELETE FROM mysql.$table;" ;;
    esac
  done
  echo 'USE mysql;'
  "$dumper" "${login[@]}" "${without_gtids[@]}" --single-transaction --no-tablespaces --hex-blob --compact \
    --no-create-info --skip-triggers --complete-insert --replace mysql $tables
}

dump() {
  way_out="Put root's password in the service's variables, or set the label proxmox-swarm.backup: pause"
  case $("$dumper" --help) in *set-gtid-purged*) without_gtids=(--set-gtid-purged=OFF) ;; esac
  if log_in root "$(value ROOT_PASSWORD)"; then
    if has_global_priv; then dump_databases --all-databases; fi
    names=$(own_databases)
    dump_accounts
    [ -n "$names" ] || { echo '-- Dump completed' && exit; }
  else
    user=$(value USER)
    [ -n "$(value RANDOM_ROOT_PASSWORD)$(value ROOT_PASSWORD_HASH)" ] || fail "$refusal. $way_out"
    [ -n "$user" ] || fail "root's password is unknown, and the service has no other user. $way_out"
    log_in "$user" "$(value PASSWORD)" || fail "$refusal. $way_out"
    names=$(own_databases) data=$(ask 'SELECT @@datadir')
    # Each database is a folder. Before MySQL 8, which has mysql.ibd, other folders lack db.opt.
    [ -e "$data/mysql.ibd" ] || marker=db.opt
    all=$(ls -d "$data"/*/$marker | grep -Evc "/(performance_schema|mysql|sys|lost\+found|#[^/]*)/$marker\$" || true)
    [ "$(grep -c . <<< "$names")" -ge "$((all ? all : 1))" ] ||
      fail "$user cannot read all databases, and root's password is unknown. $way_out"
    hidden=$(ask "SELECT ROUTINE_NAME FROM information_schema.ROUTINES WHERE ROUTINE_DEFINITION IS NULL LIMIT 1")
    [ -z "$hidden" ] || fail "$user cannot read the routine $hidden, and root's password is unknown. $way_out"
  fi
  mapfile -t databases <<< "$names"
  dump_databases --databases -- "${databases[@]}"
}

# Prints the statements that give the new server's users their passwords back, because the secrets may have changed
# since the dump. Of the users that the dump lacks, only the image's own return.
present_passwords() {
  if [ "$accounts" = global_priv ]; then
    secret="JSON_VALUE(fresh.Priv, '\$.authentication_string')"
    change="loaded.Priv = JSON_MERGE_PATCH(loaded.Priv, JSON_OBJECT('plugin', JSON_VALUE(fresh.Priv, '\$.plugin'),
      'authentication_string', $secret, 'auth_or', JSON_EXTRACT(fresh.Priv, '\$.auth_or')))"
  else
    secret=fresh.authentication_string change="loaded.plugin = fresh.plugin, loaded.authentication_string = $secret"
    if [ -n "$(ask "SHOW COLUMNS FROM mysql.user LIKE 'Password'")" ]; then # before MySQL 5.7
      secret="CONCAT(fresh.Password, IFNULL($secret, ''))" change+=", loaded.Password = fresh.Password"
    fi
  fi
  echo "UPDATE mysql.$accounts loaded JOIN $scratch.users fresh
          ON BINARY loaded.User = BINARY fresh.User AND BINARY loaded.Host = BINARY fresh.Host
          SET $change WHERE $secret <> '' OR fresh.User = 'root';
        DELETE fresh FROM $scratch.users fresh JOIN mysql.$accounts loaded ON BINARY loaded.User = BINARY fresh.User;
        DELETE FROM $scratch.users WHERE User NOT REGEXP '^(root|healthcheck|mysql|mysql[.].*|mariadb[.]sys)\$'
          AND BINARY User NOT IN ($(literal "$(value USER)"), $(literal "$(value REPLICATION_USER)"));
        INSERT INTO mysql.$accounts SELECT * FROM $scratch.users; FLUSH PRIVILEGES;"
}

load() {
  # The image first runs a temporary server without networking. The restore has read a random password from its log.
  until log_in root "${GENERATED_PASSWORD:-$(value ROOT_PASSWORD)}" &&
    { [ "$(ask 'SELECT @@skip_networking')" = 0 ] || grep -Eqx 'mysqld|mariadbd' /proc/1/comm; }; do
    case $refusal in *'ERROR 1045 '* | *'ERROR 1698 '*) fail "$refusal" ;; esac
    [ $SECONDS -lt 600 ] || fail "the server did not start within 10 minutes. $refusal"
    sleep 0.5
  done
  scratch=proxmox_swarm_restore accounts=user
  if has_global_priv; then accounts=global_priv; fi
  # These settings end with this server. Dropping a routine would otherwise revoke the grants that were just loaded.
  ask 'SET GLOBAL event_scheduler = OFF' 2> /dev/null || true # fails if it is disabled
  ask 'SET GLOBAL max_allowed_packet = 1073741824, GLOBAL log_bin_trust_function_creators = 1,
    GLOBAL automatic_sp_privileges = 0, GLOBAL general_log = 0, GLOBAL slow_query_log = 0'
  session='SET sql_log_bin = 0, autocommit = 1, foreign_key_checks = 0 /*!80013 , sql_require_primary_key = 0 */;'
  drops=$(own_databases | sed 's/`/``/g; s/.*/DROP DATABASE `&`;/')
  passwords=$(present_passwords)
  application="BINARY User = $(literal "$(value USER)") AND User <> ''"
  grants=$(ask "SELECT CONCAT('SHOW GRANTS FOR ', QUOTE(User), '@', QUOTE(Host), ';') FROM mysql.user WHERE $application" |
    sql | sed -n '/^GRANT .* ON [^ ]*\.\* TO /s/$/;/p')

  end=$({ tee /dev/fd/3 | {
    echo "$session $drops CREATE DATABASE $scratch; CREATE TABLE $scratch.users AS SELECT * FROM mysql.$accounts;"
    cat
    printf '\n%s\n' "$passwords"
  } | sql --binary-mode --comments > /dev/null; } 3>&1 | tail -c 200)
  case $end in *'-- Dump completed'* | *'=@OLD_SQL_NOTES */;' | *'=@OLD_NOTE_VERBOSITY */;') ;;
  *) fail "the dump is incomplete: its last line is missing" ;; esac

  {
    echo "$session"
    [ -z "$(ask "SELECT 1 FROM $scratch.users WHERE $application")" ] || echo "$grants" # The dump had another user.
    if hash=$(value PRESENT_ROOT_HASH) && [ -n "$hash" ]; then # The restore has withheld it from the image.
      echo "UPDATE mysql.global_priv SET Priv = JSON_SET(Priv, '\$.authentication_string', '$hash')
        WHERE User = 'root' AND IFNULL(JSON_VALUE(Priv, '\$.authentication_string'), '') = '';"
    fi
    echo "DROP DATABASE $scratch; FLUSH TABLES; FLUSH ENGINE LOGS;" # The server may be killed before it has shut down.
  } | sql
}

case $1 in dump) dump ;; load) load ;; *) fail "usage: mysql.sh dump|load" ;; esac
