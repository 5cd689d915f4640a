from: debian
packages: [mariadb-server-core, mariadb-client]
without: [debianutils, libconfig-inifiles-perl]
drop: # each of them holds most of the server
  - usr/bin/innochecksum
  - usr/bin/mariadb-binlog
  - usr/bin/mariadb-check
  - usr/bin/mariadb-conv
  - usr/bin/mariadb-import
  - usr/bin/mariadb-plugin
  - usr/bin/mariadb-show
  - usr/bin/mariadb-slap
  - usr/bin/mariadb-tzinfo-to-sql
  - usr/bin/mariadb-upgrade
  - usr/bin/mariadb-waitpid
  - usr/bin/perror
  - usr/bin/replace
  - usr/bin/resolve_stack_dump
  - usr/bin/perl* # none of the scripts that need it is for a container
  - usr/lib/*/libperl.so*
  - usr/lib/*/perl*
  - usr/share/perl*
users: {mysql: 999}
directories: {/var/lib/mysql: mysql, /run/mysqld: mysql, /docker-entrypoint-initdb.d: root}
links: {/etc/mysql/mariadb.cnf: [my.cnf]}
env: {LANG: C.UTF-8}
entrypoint: [docker-entrypoint.sh]
cmd: [mariadbd]
ports: ['3306']
volumes: [/var/lib/mysql]
