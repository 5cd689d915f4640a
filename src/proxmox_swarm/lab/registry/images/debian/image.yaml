# For images that are made on Debian or Ubuntu: their shell and GNU's tools in place of Busybox's. Not an image of its own.
packages: [bash, coreutils, dash, findutils, grep, gzip, hostname, libc-bin, sed, util-linux]
drop: [usr/sbin/*]
