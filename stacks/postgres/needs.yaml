summary: PostgreSQL on three nodes, with automatic failover
files: [common/daily.sh, common/node.sh]
overlays: {database: {}}
nodes:
  NODE_1: {ask: The first of three nodes with a data disk, labels: {storage: ssd}, address: ADDRESS_1, dataPath: DATA_PATH}
  NODE_2: {ask: The second of three nodes with a data disk, labels: {storage: ssd}, address: ADDRESS_2, dataPath: DATA_PATH}
  NODE_3: {ask: The third of three nodes with a data disk, labels: {storage: ssd}, address: ADDRESS_3, dataPath: DATA_PATH}
secrets:
  postgres_password: {}
  postgres_replication_password: {}
