summary: MariaDB with a nightly dump, for the LEMP example
files: [common/daily.sh]
overlays: {lemp-overlay: {}}
nodes:
  DB_NODE: {ask: The node that stores the database}
secrets:
  lemp_db_password: {}
  lemp_db_root_password: {}
faults:
  - {contains: node.hostname ==, problem: "it selects nodes by host name, which can be the wrong node"}
  - {contains: daily.sh, lacks: RUN_AT_START, problem: a restart with an empty database overwrites the good dump}
