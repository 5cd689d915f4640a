# PostgreSQL with Patroni; without TimescaleDB and the other extensions.
from: debian
packages: [postgresql-17, patroni, python3-etcd]
without: [libllvm19, libperl5.40, locales, postgresql-client-common, postgresql-common, python3-consul, ssl-cert]
drop: [usr/lib/postgresql/17/lib/bitcode/*, usr/lib/postgresql/17/lib/llvmjit*, usr/lib/python3*/pydoc_data/*]
users: {postgres: 1000}
directories: {/home/postgres: postgres, /home/postgres/pgdata: postgres, /var/run: root, /run/postgresql: postgres}
links: {/run/postgresql: [/var/run/postgresql]}
env:
  LANG: C.UTF-8
  PATH: /usr/lib/postgresql/17/bin:/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin
  PGDATA: /home/postgres/pgdata/data
cmd: [postgres]
user: postgres
workdir: /home/postgres
ports: ['5432', '8008']
stop_signal: SIGINT
