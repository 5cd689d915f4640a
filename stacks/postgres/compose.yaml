# PostgreSQL on three nodes with automatic failover (Patroni, etcd). How to deploy it: docs/shipped-stacks.md#postgres
#
# etcd and PostgreSQL use the host network and listen on the storage network only. Applications connect to `postgres` on the
# overlay `database`, where `proxy` forwards them to the leader.
x-etcd: &etcd
  image: rancher/hardened-etcd:v3.6.14-k3s3-build20261020
  command: [etcd, --config-file=/etc/etcd.yaml]
  configs: [{source: etcd, target: /etc/etcd.yaml}]
  volumes: ["${DATA_PATH:-/var/lib/data}:/disk"] # the node's data disk, which is kept when the machine is rebuilt
  networks: [host]
  healthcheck:
    test: [CMD, etcdctl, endpoint, health]
    interval: 10s
    timeout: 5s
    retries: 6
    start_period: 2m

x-peers: &peers "PEERS=\
  ${NODE_1:-docker-infra-1}=http://${ADDRESS_1:-192.168.12.40}:2380,\
  ${NODE_2:-docker-infra-2}=http://${ADDRESS_2:-192.168.12.41}:2380,\
  ${NODE_3:-docker-infra-3}=http://${ADDRESS_3:-192.168.12.42}:2380"

x-deploy: &deploy
  endpoint_mode: dnsrr
  resources:
    limits: {cpus: "0.5", memory: 512M}
    reservations: {cpus: "0.05", memory: 64M}
  update_config: {order: stop-first, failure_action: rollback}
  restart_policy: {condition: any, delay: 5s}

services:
  etcd-1: # three services, because each needs its own address, and the image has no shell to look it up
    <<: *etcd
    environment: [*peers, "NODE=${NODE_1:-docker-infra-1}", "ADDRESS=${ADDRESS_1:-192.168.12.40}"]
    deploy: {<<: *deploy, placement: {constraints: ["node.labels.proxmox-swarm.node == ${NODE_1:-docker-infra-1}"]}}
  etcd-2:
    <<: *etcd
    environment: [*peers, "NODE=${NODE_2:-docker-infra-2}", "ADDRESS=${ADDRESS_2:-192.168.12.41}"]
    deploy: {<<: *deploy, placement: {constraints: ["node.labels.proxmox-swarm.node == ${NODE_2:-docker-infra-2}"]}}
  etcd-3:
    <<: *etcd
    environment: [*peers, "NODE=${NODE_3:-docker-infra-3}", "ADDRESS=${ADDRESS_3:-192.168.12.42}"]
    deploy: {<<: *deploy, placement: {constraints: ["node.labels.proxmox-swarm.node == ${NODE_3:-docker-infra-3}"]}}

  server:
    image: timescale/timescaledb-ha:pg17.12-ts2.32.1
    user: root # to create its directory on the disk
    entrypoint: [bash, /usr/local/bin/start.sh]
    environment:
      - "NODE_HOSTNAME={{.Node.Hostname}}"
      - "NODES=${NODE_1:-docker-infra-1}=${ADDRESS_1:-192.168.12.40}
        ${NODE_2:-docker-infra-2}=${ADDRESS_2:-192.168.12.41}
        ${NODE_3:-docker-infra-3}=${ADDRESS_3:-192.168.12.42}"
      - "ETCD=${ADDRESS_1:-192.168.12.40}:2379,${ADDRESS_2:-192.168.12.41}:2379,${ADDRESS_3:-192.168.12.42}:2379"
    configs: [{source: patroni, target: /etc/patroni.yaml}]
    secrets: [postgres_password, postgres_replication_password]
    volumes:
      - "${DATA_PATH:-/var/lib/data}:/disk"
      - ./start.sh:/usr/local/bin/start.sh:ro
      - ../common/node.sh:/usr/local/bin/node.sh:ro
      - {type: tmpfs, target: /dev/shm, tmpfs: {size: 268435456}} # parallel queries need more than Docker's 64 MiB
    networks: [host]
    healthcheck: # healthy if PostgreSQL accepts connections or is still copying data from the leader
      test: [CMD-SHELL, "pg_isready -q -h 127.0.0.1 -U postgres || grep -qs pg_basebackup /proc/[0-9]*/comm"]
      interval: 10s
      timeout: 5s
      retries: 6
      start_period: 15m
    stop_grace_period: 2m
    deploy:
      <<: *deploy
      mode: global
      placement: {constraints: [node.labels.storage == ssd]}
      resources:
        limits: {cpus: "1.0", memory: 1G}
        reservations: {cpus: "0.1", memory: 256M}
      update_config: {order: stop-first, parallelism: 1, delay: 10s, failure_action: pause} # two of the three servers keep running

  proxy: # forwards to the current leader
    image: haproxy:3.2.27-alpine
    hostname: "proxy-{{.Node.Hostname}}"
    environment:
      ADDRESS_1: "${ADDRESS_1:-192.168.12.40}"
      ADDRESS_2: "${ADDRESS_2:-192.168.12.41}"
      ADDRESS_3: "${ADDRESS_3:-192.168.12.42}"
    volumes: ["./haproxy.cfg:/usr/local/etc/haproxy/haproxy.cfg:ro"]
    networks:
      database: {aliases: [postgres]}
    healthcheck:
      test: [CMD, wget, -q, -O, /dev/null, "http://127.0.0.1:8404/healthy"]
      interval: 10s
      timeout: 5s
      retries: 3
      start_period: 10s
    deploy:
      replicas: 2
      endpoint_mode: dnsrr
      placement:
        constraints: [node.labels.storage == ssd]
        max_replicas_per_node: 1
      resources:
        limits: {cpus: "0.25", memory: 256M}
        reservations: {memory: 32M}
      update_config: {order: stop-first, parallelism: 1, delay: 10s, failure_action: rollback}
      restart_policy: {condition: any, delay: 5s}

  dump: # dumps all databases into one file every night, for the stack `backup`
    image: timescale/timescaledb-ha:pg17.12-ts2.32.1
    user: root # to write to a new volume
    entrypoint: [sh, /usr/local/bin/daily.sh, "${DUMP_AT:-01:45}", bash, /usr/local/bin/dump.sh]
    environment:
      RUN_AT_START: "false" # after a data loss, the dump of an empty database would overwrite the good dump
    labels: {proxmox-swarm.backup.daily-file: /dumps/postgres.sql} # the backup fails if this file is outdated
    secrets: [postgres_password]
    volumes:
      - dumps:/dumps
      - ./dump.sh:/usr/local/bin/dump.sh:ro
      - ../common/daily.sh:/usr/local/bin/daily.sh:ro
    networks: [database]
    healthcheck:
      test: [CMD, sh, /usr/local/bin/daily.sh, check]
      interval: 1m
      timeout: 10s
      retries: 3
      start_period: 30s
    deploy:
      endpoint_mode: dnsrr
      placement: {constraints: ["node.labels.proxmox-swarm.node == ${NODE_3:-docker-infra-3}"]}
      resources:
        limits: {cpus: "0.25", memory: 256M}
        reservations: {memory: 32M}
      update_config: {order: stop-first, failure_action: rollback}
      restart_policy: {condition: any, delay: 30s}

configs:
  etcd: {file: ./etcd.yaml, template_driver: golang}
  patroni: {file: ./patroni.yaml, template_driver: golang}

volumes:
  dumps:

networks:
  database: {external: true}
  host: {external: true}

secrets:
  postgres_password: {external: true}
  postgres_replication_password: {external: true}
