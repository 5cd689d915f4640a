# Traefik: reverse proxy with HTTPS. How to deploy it: docs/shipped-stacks.md#traefik
x-traefik: &traefik
  image: traefik:v3.7.13 # Docker Engine 29 needs 3.6.1 or newer

services:
  traefik:
    <<: *traefik
    hostname: "{{.Node.Hostname}}"
    command:
      - --entrypoints.web.address=:80
      - --entrypoints.web.http.redirections.entrypoint.to=websecure
      - --entrypoints.websecure.address=:443
      - --entrypoints.websecure.asdefault=true
      - --entrypoints.websecure.http.tls=true
      - --entrypoints.internal.address=:8080
      - --ping.entrypoint=internal
      - --metrics.prometheus.entrypoint=internal
      - --providers.swarm.endpoint=tcp://socket-proxy:2375
      - --providers.swarm.exposedbydefault=false
      - --providers.swarm.network=traefik
      - --providers.swarm.refreshseconds=1s # Docker keeps a replaced task running for 2 s, so Traefik must notice sooner
      - --providers.providersthrottleduration=100ms # the default would delay a change by up to 2 s
      - --providers.file.filename=/retry.yaml
      - --entrypoints.websecure.http.middlewares=retry@file
      - --serverstransport.forwardingtimeouts.dialtimeout=3s # a removed task does not refuse connections, but ignores them
      - --providers.http.endpoint=https://issuer:8443/ # fetches the certificates from the issuer
      - --providers.http.pollinterval=15s
      - --providers.http.tls.insecureskipverify=true # the issuer uses a self-signed certificate on a dedicated overlay network
    user: "65534:65534"
    volumes: ["./retry.yaml:/retry.yaml:ro"]
    networks: [traefik, engine, certificates]
    ports:
      - {target: 80, published: 80, protocol: tcp, mode: host} # host mode preserves the client's address
      - {target: 443, published: 443, protocol: tcp, mode: host}
    healthcheck:
      test: [CMD, wget, -q, -O, /dev/null, "http://127.0.0.1:8080/ping"]
      interval: 10s
      timeout: 5s
      retries: 3
      start_period: 15s
    deploy:
      mode: global
      endpoint_mode: dnsrr
      placement: {constraints: ["${TRAEFIK_NODES:-node.role == manager}"]}
      labels: {prometheus.port: "8080"}
      resources:
        limits: {cpus: "1", memory: 256M}
        reservations: {cpus: "0.05", memory: 64M}
      update_config: {order: stop-first, parallelism: 1, delay: 1s, failure_action: rollback, monitor: 10s} # only one task can publish the port
      rollback_config: {order: stop-first}
      restart_policy: {condition: any, delay: 5s}

  issuer: # the only service that obtains and renews certificates; the Traefik tasks fetch them from it
    <<: *traefik
    entrypoint: [sh, /issuer.sh]
    working_dir: / # Traefik looks for local plugins under the working directory
    command:
      - --entrypoints.certificates.address=:8443
      - --entrypoints.health.address=127.0.0.1:8080
      - --providers.file.filename=/issuer.yaml
      - --experimental.localplugins.certificates.modulename=certificates
      - --certificatesresolvers.acme.acme.storage=/acme/acme.json
      - --certificatesresolvers.acme.acme.email=${ACME_EMAIL:-}
      - --certificatesresolvers.acme.acme.keytype=${ACME_KEY_TYPE:-EC256} # handshakes with the default, RSA4096, can overload a busy node
      - --certificatesresolvers.acme.acme.caserver=${ACME_SERVER:-https://acme-v02.api.letsencrypt.org/directory}
      - --certificatesresolvers.acme.acme.dnschallenge.provider=${DNS_PROVIDER:?the name of your DNS provider, such as cloudflare}
      - --certificatesresolvers.acme.acme.dnschallenge.resolvers=${DNS_RESOLVERS:-1.1.1.1:53,9.9.9.9:53}
      - --certificatesresolvers.acme.acme.dnschallenge.propagation.disablechecks=${DNS_UNCHECKED:-false}
      - --certificatesresolvers.acme.acme.dnschallenge.propagation.delaybeforechecks=${DNS_DELAY:-0s}
    environment:
      DOMAINS: "${DOMAINS:?the names in the certificate, such as example.org,*.example.org}"
    secrets: [dns_credentials]
    volumes:
      - ./issuer.sh:/issuer.sh:ro
      - ./issuer.yaml:/issuer.yaml:ro
      - ./plugin:/plugins-local/src/certificates:ro
      - acme:/acme
    networks: [default, certificates]
    healthcheck: # healthy once it has a certificate; after 15 minutes without one, it restarts and requests one again
      test: [CMD, wget, -q, -O, /dev/null, "http://127.0.0.1:8080/"]
      interval: 10s
      timeout: 5s
      retries: 90
    deploy:
      endpoint_mode: dnsrr
      # Not pinned to the node with its volume: if that node is lost, the issuer obtains a new certificate on another manager
      placement: {constraints: [node.role == manager]}
      labels: {proxmox-swarm.volumes: anywhere} # without this label, the issuer would wait for that node
      resources:
        limits: {cpus: "0.5", memory: 256M}
        reservations: {memory: 64M}
      update_config: {order: stop-first, failure_action: rollback}
      rollback_config: {order: stop-first}
      restart_policy: {condition: any, delay: 30s}

  socket-proxy: # read-only access to services, tasks and networks for Traefik
    image: tecnativa/docker-socket-proxy:v0.4.1
    environment: {NETWORKS: 1, NODES: 1, SERVICES: 1, TASKS: 1, EVENTS: 0, DISABLE_IPV6: 1}
    volumes: ["/var/run/docker.sock:/var/run/docker.sock:ro"]
    networks: [engine]
    healthcheck:
      test: [CMD, wget, -q, -O, /dev/null, "http://127.0.0.1:2375/_ping"]
      interval: 15s
      timeout: 5s
      retries: 4
      start_period: 10s
    deploy:
      mode: global
      endpoint_mode: dnsrr # the name resolves to all managers, so clients skip one that is down
      placement: {constraints: [node.role == manager]}
      resources:
        limits: {cpus: "0.25", memory: 64M}
        reservations: {memory: 16M}
      update_config: {order: stop-first, delay: 1s, failure_action: rollback}
      restart_policy: {condition: any, delay: 5s}

volumes:
  acme:

networks:
  default:
  engine: {internal: true} # only for clients of the proxy
  certificates: {internal: true} # only for the issuer and its clients
  traefik: {external: true}

secrets:
  dns_credentials: {external: true}
