packages: [restic]
entrypoint: [/usr/bin/restic]
