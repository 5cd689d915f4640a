# An S3 server for tests. Debian's rclone is older than `serve s3`.
# conda-forge's build needs the dynamic loader of the base image.
programs:
  rclone: {package: rclone-1.73.3-h519d9b9_0, sha256: 62d4238a154f04d6c925a80912dc4c7622e7366c8395f6ed819466c99c778dd1}
entrypoint: [rclone]
workdir: /data
