# Backs up the services' volumes and bind-mounted paths every night. How to deploy it and how to restore: docs/backups.md
x-restic: &restic
  image: restic/restic:0.20.0
  hostname: "{{.Node.Hostname}}"
  secrets: [backup_password, backup_s3]

x-environment: &environment
  RESTIC_REPOSITORY: "${BACKUP_REPOSITORY:?the restic repository, such as s3:https://host/bucket, or /repository for the mount in BACKUP_MOUNT_DEVICE}"
  RESTIC_PASSWORD_FILE: /run/secrets/backup_password
  RESTIC_CACHE_DIR: /tmp/cache
  AWS_SHARED_CREDENTIALS_FILE: /run/secrets/backup_s3
  SFTP_SERVER: "${BACKUP_SFTP_HOST_KEY:-}"
  SERVICE: "{{.Service.Name}}"

x-resources: &resources
  limits: {cpus: "0.5", memory: 512M}
  reservations: {memory: 32M}

services:
  repository: # a job that creates the repository if it is missing. It has one task, because two would create two keys
    <<: *restic
    entrypoint: [sh, /usr/local/bin/backup.sh, init]
    environment: *environment
    volumes: ["repository:/repository", "./backup.sh:/usr/local/bin/backup.sh:ro"]
    deploy:
      mode: replicated-job
      resources: *resources
      restart_policy: {condition: on-failure, delay: 10s, max_attempts: 3}

  volumes: # runs on every node and backs up that node's data
    <<: *restic
    hostname: "{{.Node.ID}}" # unique, because restic removes a lock with its own host name unless it sees the lock's process
    entrypoint: [sh, /usr/local/bin/backup.sh, serve]
    init: true
    depends_on: {repository: {condition: service_completed_successfully}}
    environment:
      <<: *environment
      NODE_HOSTNAME: "{{.Node.Hostname}}"
      NODE_ID: "{{.Node.ID}}"
      CONTAINER: "{{.Task.Name}}"
      RESTIC_PROGRESS_FPS: "0.1"
      BACKUP_AT: "${BACKUP_AT:-02:30}"
      BACKUP_VOLUMES: "${BACKUP_VOLUMES:-}"
      BACKUP_EXCLUDE: "${BACKUP_EXCLUDE:-}"
      # The shipped servers mount a whole data disk and replicate their data, and the mirror is a cache.
      ALWAYS_EXCLUDE: postgres_server postgres_etcd-? seaweedfs_server mirror_mirror
      # Without --keep-within, a backup after a data loss would replace the good backup of the same day.
      BACKUP_KEEP: "${BACKUP_KEEP:---keep-within 7d --keep-daily 7 --keep-weekly 5 --keep-monthly 12}"
    volumes:
      - repository:/repository
      - ./backup.sh:/usr/local/bin/backup.sh:ro
      - ./agent:/agent:ro
      - /:/host:rslave # for the data, dumps and restores. It gives this service root on the node
    healthcheck: # A failed backup does not count, because a restart would not repair it.
      test: [CMD-SHELL, "test -e /volumes && test -e /host/run/proxmox-swarm-backup/$$SERVICE/lock"]
      interval: 1m
      timeout: 10s
      retries: 3
      start_period: 30s
      start_interval: 1s
    deploy:
      mode: global
      endpoint_mode: dnsrr
      labels: {proxmox-swarm.backup-agent: "2"} # the version of the agent's commands
      resources:
        limits: {cpus: "${BACKUP_CPUS:-1}", memory: "${BACKUP_MEMORY:-1G}"}
        reservations: {memory: 32M}
      update_config: {order: stop-first, parallelism: 0, failure_action: rollback}
      restart_policy: {condition: any, delay: 30s}

  restore: # a job that runs when RESTORE is 1. `volumes restore` does not need it
    <<: *restic
    entrypoint: [sh, /usr/local/bin/restore.sh]
    environment:
      <<: *environment
      VOLUME: "${RESTORE_VOLUME:-}"
      SNAPSHOT: "${RESTORE_SNAPSHOT:-latest}"
    volumes:
      - repository:/repository
      - ./restore.sh:/usr/local/bin/restore.sh:ro
      - restored:/volume
    deploy:
      mode: replicated-job
      replicas: ${RESTORE:-0}
      placement:
        constraints: ["node.labels.proxmox-swarm.node == ${RESTORE_NODE:-docker-infra-1}"]
      resources: *resources
      restart_policy: {condition: on-failure, delay: 10s, max_attempts: 1}

volumes:
  repository: # an empty directory, unless the BACKUP_MOUNT_* variables specify an NFS export
    name: "backup_repository_${BACKUP_MOUNT_TYPE:-none}"
    x-name-by-options: true # a volume's options cannot be changed, so other options give another volume
    driver_opts:
      type: "${BACKUP_MOUNT_TYPE:-}"
      device: "${BACKUP_MOUNT_DEVICE:-}"
      o: "${BACKUP_MOUNT_OPTIONS:-}"
  restored: # belongs to another stack, so it is not removed with this stack
    external: true
    name: "${RESTORE_VOLUME:-backup_nothing}"

secrets:
  backup_password: {external: true}
  backup_s3: {external: true}
