packages: [prometheus]
directories: {/prometheus: nobody}
entrypoint: [/bin/prometheus]
cmd: [--config.file=/etc/prometheus/prometheus.yml, --storage.tsdb.path=/prometheus]
ports: ['9090']
volumes: [/prometheus]
user: nobody
workdir: /prometheus
