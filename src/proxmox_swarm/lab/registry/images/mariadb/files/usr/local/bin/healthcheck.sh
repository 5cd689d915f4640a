#!/bin/bash
# The two checks of the official image's script that stacks use.
set -eo pipefail

ask() {
    mariadb --defaults-file=/var/lib/mysql/.my-healthcheck.cnf --skip-column-names --batch "$@"
}

for check; do
    case $check in
    --connect) ask --protocol=tcp --host=127.0.0.1 --execute='DO 0' ;;
    --innodb_initialized)
        ask --execute="SELECT 1 FROM information_schema.ENGINES WHERE engine = 'innodb' AND support IN ('YES', 'DEFAULT')" |
            grep -q 1 ;;
    *) echo "not in the lab's image: $check" >&2; exit 1 ;;
    esac
done
