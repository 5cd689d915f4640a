#!/bin/sh
# Backs up this node's volumes that match BACKUP_VOLUMES, and then removes its snapshots that BACKUP_KEEP does not keep.
set -eu
cd /volumes
host="$NODE_HOSTNAME@$(hostname)" # the node's host name and its ID in the swarm
restic unlock # removes only stale locks

for volume in $BACKUP_VOLUMES; do # names, and patterns such as *_dumps
  [ -d "$volume/_data" ] || continue
  files=$(ls -A "$volume/_data")
  if [ -z "$files" ]; then # as on a node that lost its disk, where the latest snapshot must stay the one with the data
    echo "skipped the volume $volume: it is empty"
  else
    restic backup --retry-lock 1h --host "$host" --tag "$volume" "/volumes/$volume/_data"
  fi
done

# A rebuild changes the node's ID, so BACKUP_KEEP also covers earlier snapshots with the same host name. But IDs that take
# turns belong to different computers, and then each computer removes only its own snapshots.
snapshots=$(restic snapshots --retry-lock 1h --json)
hosts=$(echo "$snapshots" | grep -o '"hostname":"[^"]*' | cut -d '"' -f 4 | grep -E "^$NODE_HOSTNAME(@|$)" | uniq)
[ -z "$(echo "$hosts" | sort | uniq -d)" ] || hosts=
# shellcheck disable=SC2046,SC2086 # several options
restic forget --retry-lock 1h --prune $(printf ' --host %s' "$host" $hosts) --group-by tags $BACKUP_KEEP
