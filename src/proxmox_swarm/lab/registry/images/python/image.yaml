packages: [python3]
cmd: [python3]
