# Prometheus, alerts and Grafana. How to deploy it: docs/shipped-stacks.md#monitoring
x-place: &place # the node that has the volumes of Prometheus, Alertmanager and Grafana
  constraints: ["node.labels.proxmox-swarm.node == ${MONITORING_NODE:-swarmpit-mgmt}"]

services:
  prometheus:
    image: prom/prometheus:v3.16.0
    command:
      - --config.file=/etc/prometheus/prometheus.yml
      - --storage.tsdb.path=/prometheus
      - --storage.tsdb.retention.time=${PROMETHEUS_KEEP:-30d}
      - --storage.tsdb.retention.size=${PROMETHEUS_SIZE:-8GB}
    environment:
      ENGINE_PORT: "${ENGINE_PORT:-}"
    configs: [{source: prometheus, target: /etc/prometheus/prometheus.yml}]
    volumes:
      - ./alerts.yml:/etc/prometheus/alerts.yml:ro
      - prometheus:/prometheus
    networks: [default, engine, traefik]
    ports:
      - {target: 9090, published: "${PROMETHEUS_PORT:-9090}", protocol: tcp, mode: host}
    healthcheck:
      test: [CMD, wget, -q, -O, /dev/null, "http://127.0.0.1:9090/-/ready"]
      interval: 15s
      timeout: 5s
      retries: 4
      start_period: 2m # Prometheus replays its write-ahead log first
    deploy:
      endpoint_mode: dnsrr
      placement: *place
      resources:
        limits: {cpus: "1", memory: 1G}
        reservations: {cpus: "0.05", memory: 128M}
      update_config: {order: stop-first, failure_action: rollback, monitor: 15s} # only one task can use the data directory
      rollback_config: {order: stop-first}
      restart_policy: {condition: any, delay: 5s}

  alertmanager:
    image: prom/alertmanager:v0.35.1
    command: [--config.file=/etc/alertmanager/alertmanager.yml, --storage.path=/alertmanager, --cluster.listen-address=]
    configs: [{source: alertmanager, target: /etc/alertmanager/alertmanager.yml}]
    secrets: [alert_receiver]
    volumes: ["alertmanager:/alertmanager"]
    healthcheck:
      test: [CMD, wget, -q, -O, /dev/null, "http://127.0.0.1:9093/-/ready"]
      interval: 15s
      timeout: 5s
      retries: 4
      start_period: 30s
    deploy:
      endpoint_mode: dnsrr
      placement: *place
      resources:
        limits: {cpus: "0.25", memory: 128M}
        reservations: {memory: 32M}
      update_config: {order: stop-first, failure_action: rollback}
      rollback_config: {order: stop-first}
      restart_policy: {condition: any, delay: 5s}

  grafana:
    image: grafana/grafana:13.2.2
    environment:
      GF_SECURITY_ADMIN_PASSWORD__FILE: /run/secrets/grafana_admin_password
      GF_ANALYTICS_REPORTING_ENABLED: "false"
      GF_ANALYTICS_CHECK_FOR_UPDATES: "false"
      GF_DASHBOARDS_DEFAULT_HOME_DASHBOARD_PATH: /etc/dashboards/nodes.json
    secrets: [grafana_admin_password]
    volumes:
      - ./grafana/sources.yaml:/etc/grafana/provisioning/datasources/sources.yaml:ro
      - ./grafana/dashboards.yaml:/etc/grafana/provisioning/dashboards/dashboards.yaml:ro
      - ./grafana/nodes.json:/etc/dashboards/nodes.json:ro
      - grafana:/var/lib/grafana
    networks: [default, traefik]
    ports:
      - {target: 3000, published: "${GRAFANA_PORT:-3000}", protocol: tcp, mode: host}
    healthcheck:
      test: [CMD, wget, -q, -O, /dev/null, "http://127.0.0.1:3000/api/health"]
      interval: 15s
      timeout: 5s
      retries: 4
      start_period: 1m
    deploy:
      replicas: ${GRAFANA_REPLICAS:-1}
      endpoint_mode: dnsrr
      placement: *place
      labels:
        traefik.enable: "true"
        traefik.http.routers.grafana.rule: "Host(`${GRAFANA_HOST:-grafana.localhost}`)"
        traefik.http.services.grafana.loadbalancer.server.port: "3000"
      resources:
        limits: {cpus: "0.5", memory: 1G}
        reservations: {memory: 128M}
      update_config: {order: stop-first, failure_action: rollback, monitor: 15s}
      rollback_config: {order: stop-first}
      restart_policy: {condition: any, delay: 5s}

  node-exporter: # uses the host network, so that it reports the node's interfaces and stays reachable if the overlay fails
    image: prom/node-exporter:v1.13.1
    hostname: "{{.Node.Hostname}}"
    command:
      - --path.rootfs=/host
      - --path.procfs=/host/proc
      - --path.sysfs=/host/sys
      - --collector.textfile.directory=/host/run # the stack `backup` writes its metrics there
      - --collector.filesystem.mount-points-exclude=^/(dev|proc|run|sys|var/lib/docker/.+|.+/containers/[0-9a-f]{64}|.+/volumes/[^/]+/_data)($$|/) # also under another data-root
    volumes: ["/:/host:ro,rslave"]
    networks: [host]
    healthcheck:
      test: [CMD, wget, -q, -O, /dev/null, "http://127.0.0.1:9100/"]
      interval: 15s
      timeout: 5s
      retries: 4
      start_period: 10s
    deploy:
      mode: global
      endpoint_mode: dnsrr
      resources:
        limits: {cpus: "0.25", memory: 128M}
        reservations: {memory: 16M}
      update_config: {order: stop-first, parallelism: 0, failure_action: rollback}
      restart_policy: {condition: any, delay: 5s}

  swarm-exporter: &exporter # exports swarm metrics from the managers: nodes, managers, missing tasks
    image: python:3.14.7-alpine
    command: [python3, /swarm_exporter.py]
    user: "65534:65534"
    environment:
      ENGINE: http://socket-proxy:2375
    volumes: ["./swarm_exporter.py:/swarm_exporter.py:ro"]
    networks: [default, engine]
    healthcheck: # checks only the exporter; Prometheus alerts if no manager responds
      test: [CMD, wget, -q, -O, /dev/null, "http://127.0.0.1:9101/"]
      interval: 30s
      timeout: 5s
      retries: 4
      start_period: 10s
    deploy:
      endpoint_mode: dnsrr
      resources:
        limits: {cpus: "0.25", memory: 64M}
        reservations: {memory: 16M}
      update_config: {order: start-first, failure_action: rollback}
      restart_policy: {condition: any, delay: 5s}

  round-trips: # measures the round-trip time between all pairs of nodes
    <<: *exporter
    hostname: "{{.Node.Hostname}}"
    deploy:
      mode: global
      endpoint_mode: dnsrr
      resources:
        limits: {cpus: "0.1", memory: 64M}
        reservations: {memory: 16M}
      update_config: {order: stop-first, parallelism: 0, failure_action: rollback}
      restart_policy: {condition: any, delay: 5s}

  socket-proxy: # read-only access to nodes, services and tasks for Prometheus and the exporter
    image: tecnativa/docker-socket-proxy:v0.4.1
    environment: {NETWORKS: 1, NODES: 1, SERVICES: 1, TASKS: 1, EVENTS: 0, DISABLE_IPV6: 1}
    volumes: ["/var/run/docker.sock:/var/run/docker.sock:ro"]
    networks: [engine]
    healthcheck:
      test: [CMD, wget, -q, -O, /dev/null, "http://127.0.0.1:2375/_ping"]
      interval: 15s
      timeout: 5s
      retries: 4
      start_period: 10s
    deploy:
      mode: global
      endpoint_mode: dnsrr # the name resolves to all managers, so clients skip one that is down
      placement: {constraints: [node.role == manager]}
      resources:
        limits: {cpus: "0.25", memory: 64M}
        reservations: {memory: 16M}
      update_config: {order: stop-first, delay: 1s, failure_action: rollback}
      restart_policy: {condition: any, delay: 5s}

configs:
  prometheus: {file: ./prometheus.yml, template_driver: golang}
  alertmanager: {file: ./alertmanager.yml, template_driver: golang}

volumes:
  prometheus:
  alertmanager:
  grafana:

networks:
  default:
  engine: {internal: true} # only for clients of the proxy
  traefik: {external: true}
  host: {external: true}

secrets:
  alert_receiver: {external: true}
  grafana_admin_password: {external: true}
