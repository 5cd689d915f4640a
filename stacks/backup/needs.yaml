summary: Nightly backups of volumes, folders and databases to S3, NFS or SFTP, with restic
env:
  BACKUP_REPOSITORY: The restic repository, such as s3:https://s3.example.com/swarm
secrets:
  backup_password: {ask: The repository's password. Keep a copy outside the cluster}
  backup_s3: {ask: 'An AWS credentials file for S3, or a private SSH key for SFTP; for NFS, enter [default]', lines: true}
faults:
  - {lacks: backup-agent, problem: "it leaves out most data, and looks healthy while its backups fail"}
