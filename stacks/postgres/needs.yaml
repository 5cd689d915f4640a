summary: PostgreSQL on three nodes, with automatic failover
files: [common/daily.sh, common/node.sh]
timeout: 45m # three nodes download an image of about 3 GB
overlays: {database: {}}
nodes:
  NODE_1: {ask: The first of three nodes with a data disk, labels: {storage: ssd}, address: ADDRESS_1, dataPath: DATA_PATH}
  NODE_2: {ask: The second of three nodes with a data disk, labels: {storage: ssd}, address: ADDRESS_2, dataPath: DATA_PATH}
  NODE_3: {ask: The third of three nodes with a data disk, labels: {storage: ssd}, address: ADDRESS_3, dataPath: DATA_PATH}
secrets:
  postgres_password: {}
  postgres_replication_password: {}
faults:
  - {contains: node.hostname ==, problem: "it selects nodes by host name, which can be the wrong node"}
  - {contains: daily.sh, lacks: RUN_AT_START, problem: a restart with an empty database overwrites the good dump}
  - {contains: daily.sh, lacks: daily-file, problem: a failing dump is not reported}
