# Libraries that most programs use: nodes pull them once. Not an image of its own.
from: busybox
packages: [libc6, libcrypt1, libpcre2-8-0, libssl3t64, libstdc++6, libzstd1, zlib1g]
