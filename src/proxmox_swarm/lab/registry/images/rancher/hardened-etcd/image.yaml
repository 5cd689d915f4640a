packages: [etcd-server, etcd-client]
directories: {/var/lib/etcd: root}
cmd: [etcd]
ports: ['2379', '2380']
