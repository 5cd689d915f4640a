#!/bin/bash
# Does for MariaDB on an empty volume what the official image's script of this name does: root's password, a user for
# healthcheck.sh, MARIADB_DATABASE with MARIADB_USER, then the files in /docker-entrypoint-initdb.d.
set -eo pipefail
shopt -s nullglob

data=/var/lib/mysql
case $1 in
-*) set -- mariadbd "$@" ;;
mariadbd | mysqld) ;;
*) exec "$@" ;;
esac

if [ "$(id -u)" = 0 ]; then
    find "$data" /run/mysqld ! -user mysql -exec chown mysql:mysql {} +
    exec setpriv --reuid=mysql --regid=mysql --clear-groups "$0" "$@"
fi

# MARIADB_NAME or MYSQL_NAME, or what is in the file that either names with _FILE behind it
value() {
    local name file
    for name in "MARIADB_$1" "MYSQL_$1"; do
        file=${name}_FILE
        if [ -n "${!name}" ]; then
            printf %s "${!name}"
            return
        elif [ -n "${!file}" ]; then
            printf %s "$(<"${!file}")"
            return
        fi
    done
}

quoted() { # as text in SQL
    local text=${1//\\/\\\\}
    printf "'%s'" "${text//\'/\\\'}"
}

docker_process_sql() { # also for scripts in /docker-entrypoint-initdb.d
    MYSQL_PWD=$root_password mariadb --protocol=socket --user=root --binary-mode "$@"
}

account() { # user, host, password
    echo "CREATE OR REPLACE USER $(quoted "$1")@$(quoted "$2") IDENTIFIED BY $(quoted "$3");"
}

prepare() {
    local password hash database user health host file server
    password=$(value ROOT_PASSWORD)
    hash=$(value ROOT_PASSWORD_HASH)
    if [ -n "$(value RANDOM_ROOT_PASSWORD)" ]; then
        password=$(head -c 24 /dev/urandom | base64)
        echo "GENERATED ROOT PASSWORD: $password"
    elif [ -z "$password$hash" ] && [ -z "$(value ALLOW_EMPTY_ROOT_PASSWORD)$(value ALLOW_EMPTY_PASSWORD)" ]; then
        echo "Say MARIADB_ROOT_PASSWORD, MARIADB_ALLOW_EMPTY_ROOT_PASSWORD or MARIADB_RANDOM_ROOT_PASSWORD" >&2
        exit 1
    fi
    mariadb-install-db --datadir="$data" --auth-root-authentication-method=normal --skip-test-db >/dev/null
    "$@" --skip-networking &
    server=$!
    until docker_process_sql --execute='DO 0' 2>/dev/null; do
        kill -0 "$server" || exit 1
        sleep 0.1
    done

    health=$(head -c 24 /dev/urandom | base64)
    (umask 077 && printf '[client]\nuser=healthcheck\npassword=%s\n' "$health" >"$data/.my-healthcheck.cnf")
    database=$(value DATABASE)
    user=$(value USER)
    host=$(value ROOT_HOST)
    {
        # mariadb-install-db makes more of them, without a password
        echo "DELETE FROM mysql.global_priv WHERE User = 'root' AND Host <> 'localhost'; FLUSH PRIVILEGES;"
        for address in 127.0.0.1 ::1 localhost; do account healthcheck "$address" "$health"; done
        if [ "${host:=%}" != localhost ]; then
            account root "$host" "$password"
            echo "GRANT ALL ON *.* TO root@$(quoted "$host") WITH GRANT OPTION;"
        fi
        [ -z "$database" ] || echo "CREATE DATABASE IF NOT EXISTS \`$database\`;"
        if [ -n "$user" ]; then
            account "$user" % "$(value PASSWORD)"
            [ -z "$database" ] || echo "GRANT ALL ON \`${database//_/\\_}\`.* TO $(quoted "$user")@'%';"
        fi
        echo "SET PASSWORD FOR root@localhost = PASSWORD($(quoted "$password"));"
    } | docker_process_sql
    root_password=$password

    for file in /docker-entrypoint-initdb.d/*; do
        echo "running $file"
        case $file in
        *.sh) if [ -x "$file" ]; then "$file"; else . "$file"; fi ;;
        *.sql) docker_process_sql ${database:+"$database"} <"$file" ;;
        *.sql.gz) gunzip -c "$file" | docker_process_sql ${database:+"$database"} ;;
        *) echo "ignoring $file" ;;
        esac
    done
    if [ -n "$hash" ]; then # last, because nobody here knows its password
        docker_process_sql <<<"UPDATE mysql.global_priv SET Priv = JSON_SET(Priv, '\$.authentication_string', '$hash') WHERE User = 'root'"
    fi
    kill "$server"
    wait "$server"
}

[ -d "$data/mysql" ] || prepare "$@"
exec "$@"
