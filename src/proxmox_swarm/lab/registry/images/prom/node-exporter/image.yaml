packages: [prometheus-node-exporter]
links: {/usr/bin/prometheus-node-exporter: [node_exporter]}
entrypoint: [node_exporter]
user: nobody
ports: ['9100']
