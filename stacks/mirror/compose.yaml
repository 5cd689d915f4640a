# A pull-through cache of Docker Hub for the nodes. How to deploy it: docs/shipped-stacks.md#mirror
services:
  mirror:
    image: registry:3.1.2
    entrypoint: [/bin/sh, -c]
    command: # the registry cannot read its password from a file
      - >-
        if [ -n "$$REGISTRY_PROXY_USERNAME" ]; then
        REGISTRY_PROXY_PASSWORD=$$(cat /run/secrets/docker_hub_token); export REGISTRY_PROXY_PASSWORD; fi;
        exec registry serve /etc/distribution/config.yml
    environment:
      REGISTRY_PROXY_REMOTEURL: "${MIRROR_OF:-https://registry-1.docker.io}"
      REGISTRY_PROXY_USERNAME: "${MIRROR_USER:-}"
      OTEL_TRACES_EXPORTER: none # otherwise the registry logs errors about a missing collector
    secrets: [docker_hub_token]
    volumes: ["data:/var/lib/registry"]
    ports:
      - {target: 5000, published: "${MIRROR_PORT:-5000}", protocol: tcp, mode: host}
    healthcheck:
      test: [CMD, wget, -q, -O, /dev/null, "http://127.0.0.1:5000/v2/"]
      interval: 15s
      timeout: 5s
      retries: 4
      start_period: 30s
    deploy:
      endpoint_mode: dnsrr
      placement: {constraints: [node.labels.mirror.data == true]} # the node with the volume; the other nodes use its address as their mirror
      labels: {proxmox-swarm.volumes: anywhere} # a cache, which may start empty if you give the label to another node
      resources:
        limits: {cpus: "0.5", memory: 256M}
        reservations: {memory: 32M}
      update_config: {order: stop-first, failure_action: rollback}
      rollback_config: {order: stop-first}
      restart_policy: {condition: any, delay: 5s}

volumes:
  data:

secrets:
  docker_hub_token: {external: true}
