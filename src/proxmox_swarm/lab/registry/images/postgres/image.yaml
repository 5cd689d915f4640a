# The user, folders and signal are those of the official image (docker-library/postgres, 17/trixie/Dockerfile).
from: debian
packages: [postgresql-17]
without: [libllvm19, libperl5.40, locales, postgresql-client-common, postgresql-common, ssl-cert]
drop: [usr/lib/postgresql/17/lib/bitcode/*, usr/lib/postgresql/17/lib/llvmjit*]
users: {postgres: 999}
directories: {/var/lib/postgresql/data: postgres, /var/run: root, /run/postgresql: postgres, /docker-entrypoint-initdb.d: root}
links: {/run/postgresql: [/var/run/postgresql]}
env:
  LANG: C.UTF-8
  PATH: /usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin:/usr/lib/postgresql/17/bin
  PGDATA: /var/lib/postgresql/data
entrypoint: [docker-entrypoint.sh]
cmd: [postgres]
ports: ['5432']
volumes: [/var/lib/postgresql/data]
stop_signal: SIGINT
