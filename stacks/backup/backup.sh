#!/bin/sh
# Starts the agent in ./agent. The image has only restic, so the agent uses the node's Python and Docker CLI.
#   backup.sh                    Backs up this node's data now, and removes the backups that BACKUP_KEEP does not keep.
#   backup.sh now [NAME…]        Backs up these volumes and paths, or all.
#   backup.sh serve              Makes the scheduled backups.
#   backup.sh init               Creates the repository if it is missing.
#   backup.sh check FOLDER       Checks the databases in a scratch copy on the node.
#   backup.sh attached COMMAND…  Runs a command until standard input closes. `docker exec` would leave it running.
set -eu

configure_sftp() {
  case $RESTIC_REPOSITORY in sftp:*) ;; *) return ;; esac
  mkdir -p /root/.ssh
  { cat /run/secrets/backup_s3 && echo; } > /dev/shm/key # ssh refuses a key that others can read
  echo "repository ${SFTP_SERVER:?set BACKUP_SFTP_HOST_KEY to the public host key of the SFTP server}" > /root/.ssh/known_hosts
  printf '%s\n' 'HostKeyAlias repository' 'StrictHostKeyChecking yes' 'IdentityFile /dev/shm/key' 'BatchMode yes' \
    'ConnectTimeout 15' 'ServerAliveInterval 30' > /root/.ssh/config
}

umask 077
export DOCKER_HOST=unix:///run/docker.sock
folder=/run/proxmox-swarm-backup/$SERVICE
case ${1:-} in
attached)
  shift
  exec 3<&0
  (read -r _ <&3 || kill 0) > /dev/null 2>&1 &
  trap 'kill $!' EXIT
  "$@" < /dev/null 3<&-
  exit
  ;;
init)
  configure_sftp
  restic init || restic cat config --no-lock > /dev/null # init fails if the repository exists
  exit
  ;;
serve)
  configure_sftp
  mkdir -p "/host$folder"
  cp /agent/* "/host$folder/"
  # A snapshot has a volume below /volumes, wherever this node's engine stores it.
  root=$(chroot /host docker info --format '{{.DockerRootDir}}')
  volumes=$(chroot /host readlink -f "$root/volumes")
  ln -sfn "$volumes" "/host$folder/volumes"
  [ -e /volumes ] || ln -s "/host$volumes" /volumes
  ;;
esac
exec chroot /host python3 -BSu "$folder/main.py" "$@"
