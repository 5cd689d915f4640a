#!/bin/sh
# Makes a volume what it was in a snapshot, whichever node that is from; files that were not there then are deleted.
set -eu
if [ "$SNAPSHOT" = latest ]; then # if nodes take turns, the latest snapshot may be of an old copy, such as the source of a move
  snapshots=$(restic snapshots --retry-lock 10m --json --tag "$VOLUME")
  if [ -n "$(echo "$snapshots" | grep -o '"hostname":"[^"]*' | uniq | sort | uniq -d)" ]; then
    restic snapshots --retry-lock 10m --compact --latest 1 --tag "$VOLUME"
    echo "nothing was restored: several nodes back up a volume $VOLUME. Set RESTORE_SNAPSHOT to the ID of a snapshot" >&2
    exit 1
  fi
fi
restic restore --retry-lock 10m --tag "$VOLUME" --delete --target /volume "$SNAPSHOT:/volumes/$VOLUME/_data"
