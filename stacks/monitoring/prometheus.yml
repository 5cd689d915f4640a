# Nodes and services are asked of the managers, so nobody keeps a list. Filled in on the node: ENGINE_PORT is a variable
global:
  scrape_interval: 30s
  evaluation_interval: 30s

rule_files: [alerts.yml]

alerting:
  alertmanagers:
    - static_configs: [{targets: ['alertmanager:9093']}]

scrape_configs:
  - job_name: nodes
    dockerswarm_sd_configs:
      - {host: 'tcp://socket-proxy:2375', role: nodes, port: 9100, refresh_interval: 30s}
    relabel_configs: &names
      - {source_labels: [__meta_dockerswarm_node_hostname], target_label: instance}
      - {source_labels: [__meta_dockerswarm_node_role], target_label: role}
      - {source_labels: [__meta_dockerswarm_node_label_proxmox_swarm_may_be_offline], target_label: may_be_offline}
{{- if env "ENGINE_PORT" }}

  - job_name: engines
    dockerswarm_sd_configs:
      - {host: 'tcp://socket-proxy:2375', role: nodes, port: {{ env "ENGINE_PORT" }}, refresh_interval: 30s}
    relabel_configs: *names
{{- end }}

  - job_name: swarm
    honor_labels: true # it speaks of other instances than itself
    static_configs: [{targets: ['swarm-exporter:9101']}]
    relabel_configs: [{target_label: instance, replacement: managers}]

  - job_name: round-trips
    metrics_path: /round-trips
    honor_labels: true
    dns_sd_configs: [{names: [round-trips], type: A, port: 9101}]

  - job_name: monitoring
    static_configs: [{targets: ['localhost:9090', 'alertmanager:9093']}]

  # Tasks on the overlay `traefik` whose service has the deploy label prometheus.port
  - job_name: services
    dockerswarm_sd_configs:
      - {host: 'tcp://socket-proxy:2375', role: tasks, refresh_interval: 30s}
    relabel_configs:
      - {action: keep, source_labels: [__meta_dockerswarm_service_label_prometheus_port], regex: '\d+'}
      - {action: keep, source_labels: [__meta_dockerswarm_network_name], regex: traefik}
      - {action: keep, source_labels: [__meta_dockerswarm_task_desired_state], regex: running}
      - source_labels: [__address__, __meta_dockerswarm_service_label_prometheus_port]
        regex: '([^:]+)(?::\d+)?;(\d+)'
        target_label: __address__
        replacement: $1:$2
      - {source_labels: [__meta_dockerswarm_service_name], target_label: job}
      - {source_labels: [__meta_dockerswarm_node_hostname], target_label: instance}
