"""The keys of Docker's daemon.json with the JSON type of each, and those that are not the operator's.

A key that is not here passes, since newer engines know more, except one that looks like a misspelt one: dockerd does not
start with an unknown key, and the next restart would take the node down.
"""

from __future__ import annotations

from collections.abc import Mapping

# The JSON tags in moby's daemon/config/config.go and config_linux.go, from 20.10 to 29.8.
_KEYS: Mapping[type, str] = {
    bool: """
        allow-direct-routing cri-containerd debug experimental icc init ip-forward ip-forward-no-drop ip-masq ip6tables
        iptables ipv6 live-restore no-new-privileges raw-logs rootless selinux-enabled tls tlsverify userland-proxy
        """,
    int: """
        cpu-rt-period cpu-rt-runtime default-stop-timeout max-concurrent-downloads max-concurrent-uploads
        max-download-attempts mtu network-control-plane-mtu network-diagnostic-port shutdown-timeout
        """,
    str: """
        api-cors-header bip bip6 bridge bridge-accept-fwmark cgroup-parent containerd-namespace default-cgroupns-mode
        default-gateway default-gateway-v6 default-ipc-mode default-runtime default-shm-size exec-root firewall-backend
        fixed-cidr fixed-cidr-v6 group host-gateway-ip init-path ip log-driver log-format log-level metrics-addr
        min-api-version pidfile seccomp-profile storage-driver tlscacert tlscert tlskey userland-proxy-path userns-remap
        """,
    list: """
        allow-nondistributable-artifacts authorization-plugins cdi-spec-dirs default-address-pools dns dns-opts dns-search
        exec-opts host-gateway-ips insecure-registries labels node-generic-resources registry-mirrors storage-opts
        """,
    dict: "builder default-network-opts default-ulimits features log-opts nri-opts proxies runtimes",
}
TYPES: Mapping[str, type] = {name: kind for kind, names in _KEYS.items() for name in names.split()}

_NO_OPTION = "dockerd takes it for an unknown option and would not start"
_OLD_SWARM = "it belongs to the old, separate Swarm: dockerd no longer starts with it"
OWNED: Mapping[str, str] = {
    "hosts": "Debian's docker.service already passes -H, so dockerd would not start; and a TCP socket gives whoever "
    "reaches it root. Nodes are reached by SSH",
    "containerd": "docker.service already passes --containerd, so dockerd would not start",
    "data-root": "the node's swarm identity is kept in it: moved, every node would forget the swarm",
    "swarm-default-advertise-addr": "the advertise address is the node's address on its first network",
    # Fields of the configuration that no command-line option stands for: findConfigurationConflicts refuses them.
    "containerd-plugin-namespace": _NO_OPTION,
    "default-init": _NO_OPTION,
    "resolv-conf": _NO_OPTION,
    "swarm-raft-election-tick": _NO_OPTION,
    "swarm-raft-heartbeat-tick": _NO_OPTION,
    "cluster-store": _OLD_SWARM,
    "cluster-advertise": _OLD_SWARM,
}
"""Keys that are not the operator's, with the reason."""
