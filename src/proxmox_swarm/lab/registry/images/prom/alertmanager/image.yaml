packages: [prometheus-alertmanager]
links:
  /usr/bin/prometheus-alertmanager: [alertmanager]
directories: {/alertmanager: nobody}
entrypoint: [alertmanager]
cmd: [--config.file=/etc/alertmanager/alertmanager.yml, --storage.path=/alertmanager]
user: nobody
workdir: /alertmanager
ports: ['9093']
volumes: [/alertmanager]
