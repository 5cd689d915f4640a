summary: Reverse proxy with HTTPS for your services, on every manager
overlays: {traefik: {}}
env:
  DOMAINS: The domain names for the certificate, such as example.org,*.example.org
  DNS_PROVIDER: Your DNS provider's code from https://go-acme.github.io/lego/dns/, such as cloudflare
secrets:
  dns_credentials: {ask: "The DNS provider's environment variables, one per line, such as CF_DNS_API_TOKEN=…", lines: true}
faults:
  - {contains: certificatesresolvers, lacks: keytype, problem: "it obtains RSA-4096 certificates, which can overload Traefik"}
