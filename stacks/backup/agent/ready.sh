#!/bin/sh
# Runs in a new container, and waits for its final server: ready.sh SECONDS EXPOSED_PORTS
# The entry points of the official images are shell scripts. They set up the data on a temporary server, which listens only
# on a socket file or on the loopback address, and then replace themselves with the final one. A health check may pass on both.

program() { basename -- "$(tr '\0' '\n' < "/proc/$1/cmdline" | sed -n 1p)"; }
main_process() {
  name=$(program 1)
  case $name in docker-init | tini* | dumb-init)
    name=$(program "$(grep -ls '^PPid:.1$' /proc/[0-9]*/status | cut -d/ -f3 | sort -n | sed -n 1p)") ;;
  esac
  case $name in sh | bash | dash | ash) echo script ;; *) echo program ;; esac
}
listener() { # 0A is the state LISTEN. 127.0.0.11 is Docker's DNS server.
  addresses=$(cat /proc/net/tcp /proc/net/tcp6 | sed -n '/ 0B00007F:/d; s/^ *[0-9]*: \([0-9A-F]*\):[^ ]* [^ ]* 0A .*/\1/p')
  if echo "$addresses" | grep -Eqv '^$|^(0{16}FFFF0000)?.{6}7F$|^0{24}01000000$'; then echo public
  elif [ -n "$addresses" ] || grep -q ' 00010000 ' /proc/net/unix; then echo private
  else echo none; fi
}

waited=0 since=0 before=
while :; do
  state="$(main_process 2> /dev/null) $(listener 2> /dev/null)"
  [ "$state" = "$before" ] || since=$waited before=$state
  case $state in # the seconds for which a state must last
  'program public') enough=1 ;;
  'script public') enough=30 ;; # The script may never replace itself.
  'script private') enough=$(($1 + 1)) ;; # the temporary server
  'program private') enough=60 ;; # The final server may never use the network.
  'program none') enough=$(($2 ? 60 : 1)) ;; # An image without ports may have no server at all.
  'script none') enough=$(($2 ? $1 : 10)) ;;
  esac
  [ $((waited - since)) -lt "$enough" ] || exit 0
  if [ "$waited" -ge "$1" ]; then
    [ "$state" = 'script private' ] || exit 0
    echo "the entry point still ran its temporary server after $1 s" >&2 && exit 1
  fi
  sleep 1
  waited=$((waited + 1))
done
