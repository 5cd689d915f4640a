# An ACME server for tests, and a DNS server whose answers a test sets (published as two images at ghcr.io)
packages: [pebble]
cmd: [pebble]
ports: ['14000', '15000']
