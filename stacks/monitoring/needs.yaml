summary: Prometheus, alerts and Grafana
overlays: {traefik: {}}
nodes:
  MONITORING_NODE: {ask: The node that stores the metrics}
secrets:
  grafana_admin_password: {ask: The password for Grafana's admin user}
  alert_receiver:
    ask: "The Alertmanager receiver, such as webhook_configs: [{url: 'https://…'}], or webhook_configs: [] to send no alerts"
faults:
  - {contains: node.hostname ==, problem: "it selects nodes by host name, which can be the wrong node"}
  - {contains: "grafana:13.2.0", problem: Grafana 13.2.0 leaks memory until it is restarted}
  - {contains: node-exporter, lacks: collector.textfile, problem: no alert fires for a failing backup}
