# The official image also has an SSH client (restic, docker/Dockerfile.release).
packages: [restic, openssh-client]
entrypoint: [/usr/bin/restic]
