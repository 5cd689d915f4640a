packages: [haproxy]
users: {haproxy: 99}
directories: {/var/lib/haproxy: haproxy, /usr/local/etc/haproxy: root}
entrypoint: [docker-entrypoint.sh]
cmd: [haproxy, -f, /usr/local/etc/haproxy/haproxy.cfg]
user: haproxy
workdir: /var/lib/haproxy
stop_signal: SIGUSR1
