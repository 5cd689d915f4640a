"""Three managers and a pool of workers on three Proxmox VE hosts, with one application."""

import pulumi

import proxmox_swarm as swarm

config = pulumi.Config()
hosts = ["pve01", "pve02", "pve03"]

cluster = swarm.SwarmCluster(
    "homelab",
    swarm.SwarmClusterArgs(
        proxmox=swarm.ProxmoxArgs(
            endpoints=[f"https://{host}:8006" for host in hosts],
            hosts={host: {"datastore": "local-lvm"} for host in hosts},
            image={"url": config.require("imageUrl"), "sha512": config.require("imageSha512"), "size": 3},
        ),
        networks={"main": {"subnet": "192.168.4.0/24", "gateway": "192.168.4.1", "vlan": 4}},
        access={"keys": [config.require("sshKey")]},
        managers=swarm.ManagerQuorumArgs(count=3, id=4100, ip=30, hosts=hosts),
        worker_pools={"app": swarm.WorkerPoolArgs(count=2, id=4200, ip=40, hosts=hosts, memory="8G")},
    ),
)
swarm.Stack("hello", swarm.StackArgs(swarm=cluster.ref(), file="compose.yaml", env={"SWARM": cluster.cluster_id}))
pulumi.export("urls", cluster.pools["app"].addresses.apply(lambda found: [f"http://{ip}:8080" for ip in found]))
