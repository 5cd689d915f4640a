# What somebody is called for. Each says what to do; docs/stacks.md#monitoring has more.
groups:
  - name: nodes
    rules:
      - alert: NodeDown
        expr: swarm_node_ready{may_be_offline!="true"} == 0
        for: 2m
        labels: {severity: page}
        annotations:
          summary: 'The managers do not hear {{ $labels.instance }}'
          action: 'Look at the machine in Proxmox VE. Its tasks start elsewhere by themselves; `make up` repairs the node.'
      - alert: ExporterDown
        expr: up{job="nodes",may_be_offline!="true"} == 0
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: 'No metrics from {{ $labels.instance }}'
          action: 'docker service ps monitoring_node-exporter'
      - alert: DiskNearlyFull
        expr: >
          node_filesystem_avail_bytes{fstype!~"tmpfs|ramfs|overlay|squashfs"}
          / node_filesystem_size_bytes < 0.1
        for: 10m
        labels: {severity: page}
        annotations:
          summary: '{{ $labels.mountpoint }} on {{ $labels.instance }} has {{ $value | humanizePercentage }} left'
          action: 'docker system df on the node; a data disk grows with `data` in the settings.'
      - alert: DiskFillsWithinADay
        expr: >
          predict_linear(node_filesystem_avail_bytes{fstype!~"tmpfs|ramfs|overlay|squashfs"}[6h], 86400) < 0
          and node_filesystem_avail_bytes / node_filesystem_size_bytes < 0.4
        for: 1h
        labels: {severity: ticket}
        annotations:
          summary: '{{ $labels.mountpoint }} on {{ $labels.instance }} is full within a day if it goes on like this'
          action: 'Find what grows: docker system df -v on the node.'
      - alert: MemoryShort
        expr: node_memory_MemAvailable_bytes / node_memory_MemTotal_bytes < 0.08
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: '{{ $labels.instance }} has {{ $value | humanizePercentage }} of its memory left'
          action: 'docker stats on the node; then a limit for the service, or more `memory` in the settings.'
      - alert: ClockOff
        expr: abs(node_timex_offset_seconds) > 0.5 or node_timex_sync_status == 0
        for: 30m
        labels: {severity: ticket}
        annotations:
          summary: 'The clock of {{ $labels.instance }} is not in step'
          action: 'timedatectl timesync-status on the node. Certificates of the swarm depend on it.'

  - name: swarm
    rules:
      - alert: NoLeader
        expr: up{job="swarm"} == 0
        for: 2m
        labels: {severity: page}
        annotations:
          summary: 'No manager answers: the swarm has lost its quorum, or swarm-exporter cannot reach them'
          action: 'What runs goes on running. docs/disaster-recovery.md says how a lost quorum is restored.'
      - alert: ManagerDown
        expr: swarm_manager_reachable == 0
        for: 2m
        labels: {severity: ticket}
        annotations:
          summary: '{{ $labels.instance }} is no reachable manager'
          action: 'make up'
      - alert: QuorumAtRisk
        expr: sum(swarm_manager_reachable) - 1 < floor(count(swarm_manager_reachable) / 2) + 1 and count(swarm_manager_reachable) > 2
        for: 2m
        labels: {severity: page}
        annotations:
          summary: 'With one more manager lost the swarm has no quorum, and nothing can be changed any more'
          action: 'Bring back the manager that is down, before anything else is restarted.'
      - alert: ManagersFarApart # raft confirms each change after a round trip
        expr: swarm_round_trip_seconds{between="managers"} > 0.05
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: '{{ $labels.to }} is {{ $value | humanizeDuration }} away from {{ $labels.instance }}'
          action: 'Keep managers in one place; workers may be far. `proxmox-swarm status --network` measures all ways.'
      - alert: NetworkLosesPackets # gossip takes a node for dead that does not answer in time
        expr: avg_over_time(swarm_round_trip_lost_ratio[15m]) > 0.05
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: '{{ $value | humanizePercentage }} of what {{ $labels.instance }} sends to {{ $labels.to }} is lost'
          action: '`proxmox-swarm status --network` measures all ways.'
      - alert: ServiceShort
        expr: swarm_service_tasks_running < swarm_service_tasks_desired
        for: 10m
        labels: {severity: page}
        annotations:
          summary: '{{ $labels.service }} has {{ $value }} tasks, fewer than it should'
          action: 'docker service ps --no-trunc {{ $labels.service }}'
      - alert: UpdateStopped
        expr: swarm_service_update_stopped == 1
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: 'The last update of {{ $labels.service }} was paused or rolled back'
          action: 'docker service inspect --pretty {{ $labels.service }}; correct the stack, then `make up`.'

  - name: services
    rules:
      - alert: TargetDown
        expr: up{job!~"nodes|engines|swarm"} == 0
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: '{{ $labels.job }} on {{ $labels.instance }} gives no metrics'
          action: 'docker service ps {{ $labels.job }}'
      - alert: CertificateExpires # renewed a month before: two weeks are left to find out why not
        expr: max by (sans, instance) (traefik_tls_certs_not_after) - time() < 14 * 86400
        for: 1h
        labels: {severity: page}
        annotations:
          summary: 'The certificate for {{ $labels.sans }} on {{ $labels.instance }} ends in {{ $value | humanizeDuration }}'
          action: 'docker service logs traefik_issuer'
      - alert: AlertsNotDelivered
        expr: rate(alertmanager_notifications_failed_total[15m]) > 0 or rate(prometheus_notifications_errors_total[15m]) > 0
        for: 10m
        labels: {severity: page}
        annotations:
          summary: 'Alerts do not arrive'
          action: 'docker service logs monitoring_alertmanager; then the secret alert_receiver.'

  - name: backups
    rules:
      - alert: BackupFailing # waits for the first retry
        expr: swarm_backup_failing == 1
        for: 20m
        labels: {severity: page}
        annotations:
          summary: 'Backups fail on {{ $labels.instance }}: {{ $labels.data }}'
          action: '`proxmox-swarm status` shows the reason, and `proxmox-swarm volumes backup` tries again.'
      - alert: BackupLate
        expr: swarm_backup_deadline_seconds < time()
        labels: {severity: page}
        annotations:
          summary: '{{ $labels.data }} on {{ $labels.instance }} has had no backup for more than a day'
          action: '`proxmox-swarm volumes backup` makes one now.'
