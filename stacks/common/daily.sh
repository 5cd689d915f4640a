#!/bin/sh
# Runs a command every day, because Swarm has no scheduler for jobs. A failed command is retried every minute.
# The command also runs when the container starts, unless RUN_AT_START is "false".
#   daily.sh 02:30 COMMAND…    The time is UTC.
#   daily.sh check             Fails if the command has not succeeded for 26 hours.
set -u
succeeded=/tmp/succeeded

if [ "$1" = check ]; then
  [ -n "$(find "$succeeded" -mmin -1560)" ]
  exit
fi

run() { # in the background, so that the shell handles a signal immediately
  "$@" &
  wait $!
}

sleep_until_due() {
  next=$(date -u -d "$at" +%s)
  now=$(date -u +%s)
  [ "$next" -gt "$now" ] || next=$((next + 86400))
  echo "next run at $at UTC"
  run sleep $((next - now))
}

at=$1
shift
trap 'kill $! 2>/dev/null; wait; exit 0' TERM INT
touch "$succeeded"
[ "${RUN_AT_START:-true}" != false ] || sleep_until_due
while :; do
  if run "$@"; then
    touch "$succeeded"
    sleep_until_due
  else
    echo "failed: $*; retrying in a minute" >&2
    run sleep 60
  fi
done
