# LEMP: the database. How to deploy it: docs/shipped-stacks.md#storage
services:
  db:
    image: mariadb:11.8.10
    hostname: "db-{{.Node.Hostname}}"
    command: [bash, /usr/local/bin/start.sh]
    environment:
      MARIADB_DATABASE: lemp
      MARIADB_USER: lemp
      MARIADB_PASSWORD_FILE: /run/secrets/lemp_db_password
      MARIADB_ROOT_PASSWORD_FILE: /run/secrets/lemp_db_root_password
      MARIADB_ROOT_HOST: localhost # root can log in only from inside the container
    secrets: [lemp_db_password, lemp_db_root_password]
    volumes:
      - data:/var/lib/mysql
      - ./start.sh:/usr/local/bin/start.sh:ro
      - ./init:/docker-entrypoint-initdb.d:ro # run once, on an empty volume
    networks: [lemp-overlay]
    healthcheck: # logs in as an unprivileged user that the image creates for health checks
      test: [CMD, healthcheck.sh, --connect, --innodb_initialized]
      interval: 10s
      timeout: 5s
      retries: 6
      start_period: 2m
      start_interval: 2s
    stop_grace_period: 2m # InnoDB flushes its buffer pool to disk
    deploy:
      replicas: 1 # two replicas would be two independent databases
      endpoint_mode: dnsrr
      placement:
        constraints: ["node.labels.proxmox-swarm.node == ${DB_NODE:-docker-infra-1}"] # the node with the volume
      resources:
        limits: {cpus: "1.0", memory: 1G}
        reservations: {cpus: "0.1", memory: 256M}
      update_config: {order: stop-first, failure_action: rollback, monitor: 30s} # never two servers on one volume
      rollback_config: {order: stop-first}
      restart_policy: {condition: any, delay: 5s}

  dump: # dumps the database every night for the stack `backup`, because files of a running server are not a usable backup
    image: mariadb:11.8.10
    hostname: "dump-{{.Node.Hostname}}"
    entrypoint: [sh, /usr/local/bin/daily.sh, "${DUMP_AT:-01:30}", bash, /usr/local/bin/dump.sh]
    environment:
      RUN_AT_START: "false" # after a data loss, the dump of an empty database would overwrite the good dump
    secrets: [lemp_db_password]
    volumes:
      - dumps:/dumps
      - ./dump.sh:/usr/local/bin/dump.sh:ro
      - ../common/daily.sh:/usr/local/bin/daily.sh:ro
    networks: [lemp-overlay]
    healthcheck:
      test: [CMD, sh, /usr/local/bin/daily.sh, check]
      interval: 1m
      timeout: 10s
      retries: 3
      start_period: 30s
      start_interval: 2s
    deploy:
      endpoint_mode: dnsrr
      placement:
        constraints: ["node.labels.proxmox-swarm.node == ${DB_NODE:-docker-infra-1}"]
      resources:
        limits: {cpus: "0.25", memory: 256M}
        reservations: {memory: 32M}
      update_config: {order: stop-first, failure_action: rollback}
      restart_policy: {condition: any, delay: 30s}

volumes:
  data:
  dumps:

networks:
  lemp-overlay: {external: true}

secrets:
  lemp_db_password: {external: true}
  lemp_db_root_password: {external: true}
