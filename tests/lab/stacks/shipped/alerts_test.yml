# Played by `promtool test rules` in the container of Prometheus: tests/lab/stacks/shipped/test_monitoring.py
rule_files: [/etc/prometheus/alerts.yml]
evaluation_interval: 1m
tests:
  - name: a node that is down
    interval: 1m
    input_series:
      - {series: 'swarm_node_ready{instance="docker-infra-1",role="worker",availability="active"}', values: '1x5 0x30'}
      - {series: 'swarm_node_ready{instance="docker-infra-2",role="worker",availability="active"}', values: '1x35'}
      - {series: 'swarm_node_ready{instance="ida",role="worker",availability="active",may_be_offline="true"}', values: '1x5 0x30'}
    alert_rule_test:
      - {eval_time: 6m, alertname: NodeDown, exp_alerts: []}
      - eval_time: 10m
        alertname: NodeDown
        exp_alerts:
          - exp_labels: {severity: page, instance: docker-infra-1, role: worker, availability: active}
            exp_annotations:
              summary: The managers do not hear docker-infra-1
              action: Look at the machine in Proxmox VE. Its tasks start elsewhere by themselves; `make up` repairs the node.

  - name: two of three managers left, then all three
    interval: 1m
    input_series:
      - {series: 'swarm_manager_reachable{instance="a",role="manager"}', values: '1x60'}
      - {series: 'swarm_manager_reachable{instance="b",role="manager"}', values: '1x60'}
      - {series: 'swarm_manager_reachable{instance="c",role="manager"}', values: '0x20 1x40'}
    alert_rule_test:
      - eval_time: 10m
        alertname: QuorumAtRisk
        exp_alerts:
          - exp_labels: {severity: page}
            exp_annotations:
              summary: With one more manager lost the swarm has no quorum, and nothing can be changed any more
              action: Bring back the manager that is down, before anything else is restarted.
      - {eval_time: 40m, alertname: QuorumAtRisk, exp_alerts: []}

  - name: a service short of a replica, and one that has all
    interval: 1m
    input_series:
      - {series: 'swarm_service_tasks_running{service="core_php-fpm"}', values: '5x30'}
      - {series: 'swarm_service_tasks_desired{service="core_php-fpm"}', values: '6x30'}
      - {series: 'swarm_service_tasks_running{service="edge_gateway"}', values: '7x30'}
      - {series: 'swarm_service_tasks_desired{service="edge_gateway"}', values: '7x30'}
    alert_rule_test:
      - eval_time: 15m
        alertname: ServiceShort
        exp_alerts:
          - exp_labels: {severity: page, service: core_php-fpm}
            exp_annotations:
              summary: core_php-fpm has 5 tasks, fewer than it should
              action: docker service ps --no-trunc core_php-fpm

  - name: a disk nearly full, and a container's layers on it that do not count
    interval: 1m
    input_series:
      - {series: 'node_filesystem_avail_bytes{instance="n",mountpoint="/",fstype="ext4",device="/dev/sda1"}', values: '5x30'}
      - {series: 'node_filesystem_size_bytes{instance="n",mountpoint="/",fstype="ext4",device="/dev/sda1"}', values: '100x30'}
      - {series: 'node_filesystem_avail_bytes{instance="n",mountpoint="/x",fstype="overlay",device="overlay"}', values: '5x30'}
      - {series: 'node_filesystem_size_bytes{instance="n",mountpoint="/x",fstype="overlay",device="overlay"}', values: '100x30'}
    alert_rule_test:
      - eval_time: 15m
        alertname: DiskNearlyFull
        exp_alerts:
          - exp_labels: {severity: page, instance: n, mountpoint: /, fstype: ext4, device: /dev/sda1}
            exp_annotations:
              summary: / on n has 5% left
              action: docker system df on the node; a data disk grows with `data` in the settings.

  - name: an old certificate that was renewed is no cause, one that was not is
    interval: 1m
    input_series:
      - {series: 'traefik_tls_certs_not_after{sans="example.org",instance="a",serial="1"}', values: '86400x150'}
      - {series: 'traefik_tls_certs_not_after{sans="example.org",instance="a",serial="2"}', values: '7776000x150'}
      - {series: 'traefik_tls_certs_not_after{sans="example.org",instance="b",serial="1"}', values: '93600x150'}
    alert_rule_test:
      - eval_time: 2h
        alertname: CertificateExpires
        exp_alerts:
          - exp_labels: {severity: page, sans: example.org, instance: b}
            exp_annotations:
              summary: The certificate for example.org on b ends in 1d 0h 0m 0s
              action: docker service logs traefik_issuer

  - name: managers far from each other, and a worker that may be
    interval: 1m
    input_series:
      - {series: 'swarm_round_trip_seconds{instance="a",to="b",between="managers"}', values: '0.08x40'}
      - {series: 'swarm_round_trip_seconds{instance="a",to="w",between="nodes"}', values: '0.08x40'}
      - {series: 'swarm_round_trip_lost_ratio{instance="a",to="w",between="nodes"}', values: '0x40'}
    alert_rule_test:
      - eval_time: 30m
        alertname: ManagersFarApart
        exp_alerts:
          - exp_labels: {severity: ticket, instance: a, to: b, between: managers}
            exp_annotations:
              summary: b is 80ms away from a
              action: Keep managers in one place; workers may be far. `proxmox-swarm status --network` measures all ways.
      - {eval_time: 30m, alertname: NetworkLosesPackets, exp_alerts: []}

  - name: a backup that fails twice, one that succeeds at its retry, and a late one
    interval: 1m
    input_series:
      - {series: 'swarm_backup_failing{instance="a",data="db"}', values: '1x40'}
      - {series: 'swarm_backup_failing{instance="a",data="files"}', values: '1x15 0x25'}
      - {series: 'swarm_backup_deadline_seconds{instance="a",data="db"}', values: '1200x40'}
    alert_rule_test:
      - {eval_time: 15m, alertname: BackupFailing, exp_alerts: []}
      - {eval_time: 15m, alertname: BackupLate, exp_alerts: []}
      - eval_time: 30m
        alertname: BackupFailing
        exp_alerts:
          - exp_labels: {severity: page, instance: a, data: db}
            exp_annotations:
              summary: 'Backups fail on a: db'
              action: '`proxmox-swarm status` shows the reason, and `proxmox-swarm volumes backup` tries again.'
      - eval_time: 30m
        alertname: BackupLate
        exp_alerts:
          - exp_labels: {severity: page, instance: a, data: db}
            exp_annotations:
              summary: db on a has had no backup for more than a day
              action: '`proxmox-swarm volumes backup` makes one now.'
