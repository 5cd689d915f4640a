#!/bin/bash
# Does on an empty folder what the official image does (docker-library/mysql, 8.4/docker-entrypoint.sh): a temporary
# server without networking, root's password, MYSQL_DATABASE with MYSQL_USER, and then the init scripts as root.
set -eo pipefail
shopt -s nullglob
case $1 in -*) set -- mysqld "$@" ;; esac
if [ "$(id -u)" = 0 ]; then
    chown -R mysql /var/lib/mysql /run/mysqld
    exec setpriv --reuid=mysql --regid=mysql --clear-groups "$0" "$@"
fi
if [ ! -d /var/lib/mysql/mysql ]; then (
    password=${MYSQL_ROOT_PASSWORD:-$(cat "${MYSQL_ROOT_PASSWORD_FILE:-/dev/null}")}
    if [ -n "$MYSQL_RANDOM_ROOT_PASSWORD" ]; then
        password=$(head -c 24 /dev/urandom | base64)
        echo "[Entrypoint]: GENERATED ROOT PASSWORD: $password"
    fi
    "$@" --initialize-insecure
    "$@" --daemonize --skip-networking --socket=/run/mysqld/mysqld.sock
    mysql -uroot <<<"
        ALTER USER root@localhost IDENTIFIED BY '$password';
        CREATE USER root@'%' IDENTIFIED BY '$password'; GRANT ALL ON *.* TO root@'%' WITH GRANT OPTION;
        CREATE USER '$MYSQL_USER'@'%' IDENTIFIED BY '$MYSQL_PASSWORD';
        CREATE DATABASE $MYSQL_DATABASE; GRANT ALL ON $MYSQL_DATABASE.* TO '$MYSQL_USER'@'%';"
    export MYSQL_PWD=$password
    docker_process_sql() { mysql -uroot "$MYSQL_DATABASE"; }
    for file in /docker-entrypoint-initdb.d/*; do
        case $file in *.sh) . "$file" ;; *.sql) docker_process_sql <"$file" ;; esac
    done
    mysqladmin -uroot shutdown
) fi
exec "$@"
