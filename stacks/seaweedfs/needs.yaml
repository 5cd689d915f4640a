summary: S3 storage on the data disks of three nodes
files: [common/node.sh]
overlays: {objects: {}}
nodes:
  NODE_1: {ask: The first of three nodes with a data disk, labels: {storage: ssd}, address: ADDRESS_1, dataPath: DATA_PATH}
  NODE_2: {ask: The second of three nodes with a data disk, labels: {storage: ssd}, address: ADDRESS_2, dataPath: DATA_PATH}
  NODE_3: {ask: The third of three nodes with a data disk, labels: {storage: ssd}, address: ADDRESS_3, dataPath: DATA_PATH}
secrets:
  seaweedfs_s3_key: {}
faults:
  - {lacks: node.sh, problem: "it identifies nodes by host name, which can be the wrong node"}
