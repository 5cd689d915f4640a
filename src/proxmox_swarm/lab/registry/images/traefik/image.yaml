# conda-forge's build needs the dynamic loader of the base image.
programs:
  traefik: {package: traefik-3.7.1-h1266ff2_0, sha256: 3b807f754028a8c3df7e3f3abc88c441b33dc6d85601ec14faaca91b106a448a}
entrypoint: [/entrypoint.sh]
cmd: [traefik]
ports: ['80']
