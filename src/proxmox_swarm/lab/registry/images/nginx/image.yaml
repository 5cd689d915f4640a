packages: [nginx, gettext-base]
users: {nginx: 101}
directories: {/var/cache/nginx: nginx, /var/log/nginx: root, /etc/nginx/templates: root}
links:
  /var/cache/nginx: [/var/lib/nginx] # where Debian's nginx keeps what it buffers; the official one keeps it here
  /dev/stdout: [/var/log/nginx/access.log]
  /dev/stderr: [/var/log/nginx/error.log]
entrypoint: [/docker-entrypoint.sh]
cmd: [nginx, -g, "daemon off;"]
ports: ['80']
stop_signal: SIGQUIT
