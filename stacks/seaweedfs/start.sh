#!/bin/sh
# Starts SeaweedFS at this node's address on the storage network; `start.sh check` asks whether it is well.
set -eu
entry=$(sh /usr/local/bin/node.sh)
address=${entry#*=}

if [ "${1:-}" = check ]; then
  exec curl -fsS -o /dev/null "http://$address:9333/healthz" -o /dev/null "http://$address:8888/healthz"
fi

install -d -o seaweed -g seaweed /disk/seaweedfs
# 001: each file is on two nodes
exec su-exec seaweed weed -logtostderr=true server -ip="$address" -ip.bind="$address" -dir=/disk/seaweedfs \
  -master.peers="$MASTERS" -master.defaultReplication=001 -master.volumeSizeLimitMB=1024 -master.telemetry=false \
  -volume.max=0 -volume.minFreeSpace=10 -filer
