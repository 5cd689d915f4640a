#!/bin/sh
# Backs up this node's volumes that match BACKUP_VOLUMES, and then removes its snapshots that BACKUP_KEEP does not keep.
set -eu
cd /volumes
restic unlock # removes only stale locks

for volume in $BACKUP_VOLUMES; do # names, and patterns such as *_dumps
  [ -d "$volume/_data" ] || continue
  files=$(ls -A "$volume/_data")
  if [ -z "$files" ]; then # as on a node that lost its disk, where the latest snapshot must stay the one with the data
    echo "skipped the volume $volume: it is empty"
  else
    restic backup --retry-lock 1h --tag "$volume" "/volumes/$volume/_data"
  fi
done
# shellcheck disable=SC2086 # several options
restic forget --retry-lock 1h --prune --host "$(hostname)" --group-by host,tags $BACKUP_KEEP
