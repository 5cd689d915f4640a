#!/bin/sh
# Prints this node's entry of NODES, which is a list of NAME=ADDRESS. The container must use the host network.
# The address identifies the node, because a host name can differ from the node's name, and need not be unique.
set -euf
for entry in $NODES; do
  if grep -B1 '/32 host LOCAL' /proc/net/fib_trie | grep -qwF -- "${entry#*=}"; then
    echo "$entry"
    exit
  fi
done
for entry in $NODES; do # the address may be a DNS name
  if [ "${entry%%=*}" = "$NODE_HOSTNAME" ]; then
    echo "$entry"
    exit
  fi
done
echo "$NODE_HOSTNAME has none of the addresses in $NODES: correct ADDRESS_1 to ADDRESS_3" >&2
exit 1
