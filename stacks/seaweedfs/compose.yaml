# SeaweedFS: file storage and S3 on the data disks of three nodes. How to deploy it: docs/shipped-stacks.md#seaweedfs
#
# The servers use the host network and listen on the storage network only. Applications use S3 at `s3:8333` on the overlay
# `objects`.
services:
  server: # master, volume server and filer, on each of the three nodes
    image: chrislusf/seaweedfs:4.53
    entrypoint: [sh, /usr/local/bin/start.sh]
    environment:
      - "NODE_HOSTNAME={{.Node.Hostname}}"
      - "NODES=${NODE_1:-docker-infra-1}=${ADDRESS_1:-192.168.12.40}
        ${NODE_2:-docker-infra-2}=${ADDRESS_2:-192.168.12.41}
        ${NODE_3:-docker-infra-3}=${ADDRESS_3:-192.168.12.42}"
      - "MASTERS=${ADDRESS_1:-192.168.12.40}:9333,${ADDRESS_2:-192.168.12.41}:9333,${ADDRESS_3:-192.168.12.42}:9333"
      - WEED_LEVELDB2_DIR=/disk/seaweedfs/filer # file metadata; every filer has a full copy
    volumes:
      - "${DATA_PATH:-/var/lib/data}:/disk" # the node's data disk, which is kept when the machine is rebuilt
      - ./start.sh:/usr/local/bin/start.sh:ro
      - ../common/node.sh:/usr/local/bin/node.sh:ro
    networks: [host]
    healthcheck:
      test: [CMD, sh, /usr/local/bin/start.sh, check]
      interval: 15s
      timeout: 10s
      retries: 6
      start_period: 3m
    stop_grace_period: 1m
    deploy:
      mode: global
      endpoint_mode: dnsrr
      placement: {constraints: [node.labels.storage == ssd]}
      resources:
        limits: {cpus: "1.0", memory: 1G}
        reservations: {cpus: "0.1", memory: 128M}
      update_config: {order: stop-first, parallelism: 1, delay: 10s, failure_action: pause} # two of the three servers keep running
      restart_policy: {condition: any, delay: 5s}

  s3:
    image: chrislusf/seaweedfs:4.53
    hostname: "s3-{{.Node.Hostname}}"
    entrypoint:
      - sh
      - -ec
      - |
        export AWS_ACCESS_KEY_ID=admin AWS_SECRET_ACCESS_KEY="$$(cat /run/secrets/seaweedfs_s3_key)"
        exec su-exec seaweed weed -logtostderr=true s3 -filer="$$FILERS" -port.iceberg=0 -port.lance=0
    environment:
      FILERS: "${ADDRESS_1:-192.168.12.40}:8888,${ADDRESS_2:-192.168.12.41}:8888,${ADDRESS_3:-192.168.12.42}:8888"
    secrets: [seaweedfs_s3_key]
    networks: [objects]
    healthcheck:
      test: [CMD, curl, -fsS, -o, /dev/null, "http://127.0.0.1:8333/healthz"]
      interval: 15s
      timeout: 5s
      retries: 3
      start_period: 1m
    deploy:
      replicas: 2
      endpoint_mode: dnsrr
      placement: {max_replicas_per_node: 1}
      labels: {proxmox-swarm.volumes: anywhere} # the gateway keeps no data in its image's volume
      resources:
        limits: {cpus: "0.5", memory: 512M}
        reservations: {memory: 64M}
      update_config: {order: start-first, parallelism: 1, delay: 10s, failure_action: rollback}
      restart_policy: {condition: any, delay: 5s}

networks:
  objects: {external: true}
  host: {external: true}

secrets:
  seaweedfs_s3_key: {external: true}
