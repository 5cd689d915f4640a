# The parts of the engine's API that stacks here ask for; the official image knows more.
packages: [haproxy]
env: {PING: '1', VERSION: '1', EVENTS: '1'}
cmd: [haproxy, -f, /usr/local/etc/haproxy/haproxy.cfg]
ports: ['2375']
