# Portainer: a web interface for the cluster. How to deploy it: docs/shipped-stacks.md#portainer
services:
  portainer:
    image: portainer/portainer-ce:2.39.8-alpine
    # Wait for an agent: Portainer creates its environment only on the first start, and only if an agent responds.
    entrypoint:
      - sh
      - -c
      - |
        until [ -e /data/portainer.db ] || wget -q -T 5 --no-check-certificate -O /dev/null https://tasks.agent:9001/ping; do
          echo waiting for an agent
          sleep 1
        done
        exec /portainer "$$@"
      - portainer
    command:
      - --host=tcp://tasks.agent:9001
      - --tlsskipverify # agents have self-signed certificates
      - --admin-password-file=/run/secrets/portainer_admin_password # sets the password on the first start, so that no visitor can claim the admin account
    secrets: [portainer_admin_password]
    volumes: ["data:/data"]
    networks: [portainer_agent_network]
    ports:
      - {target: 9443, published: "${PORTAINER_PORT:-9443}", protocol: tcp, mode: ingress} # reachable on every node
    healthcheck:
      test: [CMD, wget, -q, --no-check-certificate, -O, /dev/null, "https://127.0.0.1:9443/api/system/status"]
      interval: 15s
      timeout: 5s
      retries: 4
      start_period: 1m
    deploy:
      placement: {constraints: [node.labels.portainer.data == true]} # the node with the volume
      resources:
        limits: {cpus: "0.5", memory: 512M}
        reservations: {cpus: "0.05", memory: 128M}
      update_config: {order: stop-first, failure_action: rollback, monitor: 30s}
      rollback_config: {order: stop-first}
      restart_policy: {condition: any, delay: 5s}

  agent:
    image: portainer/agent:2.39.8-alpine
    # The agent browses volumes at a fixed path. A node may keep them elsewhere, and a missing bind source fails the task.
    entrypoint:
      - sh
      - -c
      - |
        root=$$(chroot /node docker info --format '{{.DockerRootDir}}') || root=/var/lib/docker
        mkdir -p /var/lib/docker && ln -sn "/node$$(chroot /node readlink -f "$$root/volumes")" /var/lib/docker/volumes
        exec ./agent "$$@"
      - agent
    environment:
      AGENT_CLUSTER_ADDR: tasks.agent
    volumes:
      - /var/run/docker.sock:/var/run/docker.sock
      - /:/node:rslave # not /host, with which the agent would offer to manage the node's files
    networks: [portainer_agent_network]
    # No health check: Docker's DNS lists only healthy tasks, and the agent exits if it cannot resolve its own name.
    deploy:
      mode: global
      endpoint_mode: dnsrr
      resources:
        limits: {cpus: "0.25", memory: 256M}
        reservations: {memory: 32M}
      update_config: {order: stop-first, parallelism: 2, delay: 1s, failure_action: rollback}
      restart_policy: {condition: any, delay: 5s}

volumes:
  data:

networks:
  portainer_agent_network: {external: true}

secrets:
  portainer_admin_password: {external: true}
