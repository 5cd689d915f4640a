services:
  web:
    image: busybox:1.37.0
    command: [sh, -c, 'echo "Hello from swarm $$SWARM" > /tmp/index.html && exec httpd -f -p 80 -h /tmp']
    init: true
    environment:
      SWARM: ${SWARM}
    ports: [{target: 80, published: 8080, mode: host}]
    deploy:
      mode: global
      endpoint_mode: dnsrr
      placement: {constraints: [node.role == worker]}
