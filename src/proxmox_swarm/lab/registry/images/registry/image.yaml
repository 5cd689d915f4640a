packages: [docker-registry]
without: [init-system-helpers, adduser, sysvinit-utils]
links: {/usr/bin/docker-registry: [registry]}
directories: {/var/lib/registry: root}
entrypoint: [registry, serve]
cmd: [/etc/distribution/config.yml]
ports: ['5000']
volumes: [/var/lib/registry]
