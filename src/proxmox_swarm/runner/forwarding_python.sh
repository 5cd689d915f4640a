#!/bin/sh
# Written by proxmox-swarm. This is the Python of the command's environment, until `pulumi install` creates the project's own.
bin=${0%/*}
if [ -e "$bin/../pyvenv.cfg" ]; then
  # `python -m venv` has run here, and has kept this file. Make the environment an ordinary one.
  ln -sf python3 "$bin/python"
  rm -f "$bin/../command"
  exec "$bin/python3" "$@"
fi
case "$*" in "-m pip install"* | "-m pip uninstall"*)
  echo "error: pip would change the environment of the proxmox-swarm command. Run \`pulumi install\` first" >&2
  exit 1
esac
exec "$(readlink "$bin/../command")/bin/python" "$@"
