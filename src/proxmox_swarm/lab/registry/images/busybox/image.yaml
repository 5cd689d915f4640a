# Every other image stands on this one.
from:
packages: [busybox-static]
directories: {/dev: root, /proc: root, /sys: root, /run: root, /tmp: root, /var/tmp: root, /root: root}
links:
  usr/bin: [/bin]
  usr/sbin: [/sbin]
  usr/lib: [/lib]
  usr/lib64: [/lib64]
  # The programs of `busybox --list` that make sense in a container
  /usr/bin/busybox: [
    '[', '[[', adjtimex, arp, arping, ash, awk, base64, basename, bc, bunzip2, bzcat, bzip2, cat, chgrp, chmod, chown, chroot,
    clear, cmp, cp, cpio, crc32, cut, date, dc, dd, df, diff, dirname, dnsdomainname, dos2unix, du, echo, ed, egrep, env,
    expand, expr, factor, fallocate, 'false', fgrep, find, flock, fold, free, fsync, getopt, grep, groups, gunzip, gzip, head,
    hexdump, hostid, hostname, httpd, id, ifconfig, install, ip, ipcalc, kill, killall, less, link, ln, logger, logname, ls,
    lzcat, lzma, md5sum, microcom, mkdir, mkfifo, mknod, mkpasswd, mktemp, more, mount, mv, nc, netstat, nice, nl, nohup,
    nproc, nslookup, od, paste, patch, pgrep, pidof, ping, ping6, pkill, printenv, printf, ps, pwd, readlink, realpath,
    renice, reset, rev, rm, rmdir, route, run-parts, sed, seq, setsid, sh, sha1sum, sha256sum, sha3sum, sha512sum, shred,
    shuf, sleep, sort, ssl_client, start-stop-daemon, stat, strings, stty, su, sync, tac, tail, tar, taskset, tee, telnet,
    test, time, timeout, top, touch, tr, traceroute, 'true', truncate, tty, umount, uname, unexpand, uniq, unlink, unxz, unzip,
    uptime, usleep, vi, watch, wc, wget, which, who, whoami, xargs, xxd, xz, xzcat, 'yes', zcat]
users: {www-data: 33, nobody: 65534, nogroup: 65534}
cmd: [sh]
