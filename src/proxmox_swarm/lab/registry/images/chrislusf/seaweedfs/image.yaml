# Debian has no su-exec; gosu takes the same arguments.
packages: [curl, gosu]
programs:
  # Not 4.18 to 4.22: `weed server` sends gRPC calls for other hosts to its own Unix socket when the port is the same, so
  # only the leader's volume server registers (https://github.com/seaweedfs/seaweedfs/commit/135af25b5).
  weed: {package: seaweedfs-4.09-hfc2019e_0, sha256: c8093da2ac314b4eaa489a92a5b55fed38721d7b523fd2e91286a256a48159fd}
links:
  /usr/sbin/gosu: [su-exec]
users: {seaweed: 1000}
directories: {/data: seaweed}
entrypoint: [weed]
workdir: /data
