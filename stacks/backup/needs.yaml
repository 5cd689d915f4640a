summary: Nightly backups of volumes, folders and databases to S3, NFS or SFTP, with restic
env:
  BACKUP_REPOSITORY: The restic repository, such as s3:https://s3.example.com/swarm, sftp:backup@nas:/srv/swarm, or /repository for NFS
dependent:
  - variable: BACKUP_REPOSITORY
    prefix: "sftp:"
    env:
      BACKUP_SFTP_HOST_KEY: The server's public key, from its /etc/ssh/ssh_host_ed25519_key.pub
  - variable: BACKUP_REPOSITORY
    prefix: /repository
    env:
      BACKUP_MOUNT_TYPE: The type of the file system, such as nfs
      BACKUP_MOUNT_DEVICE: The NFS export, such as :/swarm
      BACKUP_MOUNT_OPTIONS: The mount options, such as addr=nas,nfsvers=4
secrets:
  backup_password: {ask: The repository's password. Keep a copy outside the cluster}
  backup_s3: {ask: 'An AWS credentials file for S3, or a private SSH key for SFTP; for NFS, enter [default]', lines: true}
faults:
  - {lacks: backup-agent, problem: "it leaves out most data, and looks healthy while its backups fail"}
  - {contains: 'backup-agent: "1"', problem: "it can save a running SQLite database as a corrupt file, and leaves out volumes on block devices"}
