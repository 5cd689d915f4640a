"""Three nodes and a file server for the node events, and a probe that reads and writes inside the containers."""

from __future__ import annotations

import json
import shlex
import time
import uuid

from tests.lab import debian
from tests.lab.project import ADDRESS, Project
from tests.lab.stacks.transitions import data_model
from tests.lab.stacks.transitions.data_checks import Reading
from tests.lab.stacks.transitions.data_model import FOLDERS, IMAGE, IMAGE_WITH_VOLUME, MANAGER, NODES, SHARED_FOLDER

NAS, SETTLE = "192.168.4.101", 180
#: SSHFS is a network file system that needs no kernel module except FUSE. Nodes get its program from the second port.
SERVE = """set -e
cat > /srv/sshfs.tar.gz; install -d -o nobody /srv/export; touch /srv/export/finish.0
serve() { port=$1; shift; systemd-run --uid nobody systemd-socket-activate --listen $port --accept --inetd "$@"; }
serve 7001 /usr/lib/openssh/sftp-server; serve 7002 cat /srv/sshfs.tar.gz
"""
BEFORE_JOIN = f"""set -e
for n in $(seq {data_model.SOURCES}); do mkdir -p {" ".join(f"{folder}/$n" for folder in FOLDERS.values())}; done
bash -c 'tar -xz --keep-directory-symlink -C / < /dev/tcp/{NAS}/7002'; ldconfig; mkdir -p {SHARED_FOLDER}
cat > /etc/systemd/system/nas.service <<UNIT
[Unit]
Wants=network-online.target
After=network-online.target
Before=docker.service
[Service]
Type=forking
ExecStart=/usr/bin/sshfs -o directport=7001,dir_cache=no,direct_io {NAS}:/srv/export {SHARED_FOLDER}
[Install]
RequiredBy=docker.service
UNIT
systemctl enable --now nas.service
"""
#: Prints the service's kind, its last token and any report of a second writer, and then writes the next token.
PROBE = (
    "echo $KIND,$(cat /data/$KIND 2>/dev/null),$(cat /data/beside.$KIND 2>/dev/null); rm -f /data/beside.$KIND; "
    "echo $0 | dd of=/data/$KIND conv=fsync 2>/dev/null"
)


class DataSite(Project):
    def __init__(self, lab, project):
        super().__init__(lab, project, NODES)
        #: The last token that each service wrote, and the last node that it ran on, by kind.
        self.written, self.last_node = {}, {}

    def prepare(self, packages):
        """Start the file server, and add both images to the registry."""
        self.run("lab", "images", IMAGE)
        self.run("lab", "host", "add", "nas", NAS)
        known = self.folder / "known_hosts.nas"
        known.write_text(f"{NAS} {self._lab.bare_hosts['nas']['hostKey']}\n")
        login = shlex.join(["ssh", f"-oUserKnownHostsFile={known}", f"pi@{NAS}", f"sudo sh -c {shlex.quote(SERVE)}"])
        self.exec("sh", "-c", f"{login} < {debian.pack(self, packages, 'sshfs')}")
        self.ssh(
            ADDRESS[MANAGER],
            f"docker create --name base {IMAGE} && docker commit --change 'VOLUME /data' base {IMAGE_WITH_VOLUME}"
            f" && docker rm base && docker push {IMAGE_WITH_VOLUME}",
        )

    def write(self, model):
        (self.project / "job.json").write_text(json.dumps(model.job_compose()))
        (self.project / "app.json").write_text(json.dumps(model.compose()))
        self.declare(
            nodes={node: model.nodes.get(node) for node in NODES},
            cluster={"hooks": {"beforeJoin": BEFORE_JOIN}},
            stacks={data_model.STACK: {"file": "app.json"}, "job": {"file": "job.json"}},
        )

    def command(self, *words, check=True):
        return self.exec("proxmox-swarm", *words, check=check, timeout=1500)

    def excuse_second_writer(self):
        """Discard the report about the file server's data, after an event in which Swarm may start a second writer."""
        self.ssh(ADDRESS[MANAGER], f"rm -f {SHARED_FOLDER}/beside.shared")

    def job_log(self):
        return self.ssh(ADDRESS[MANAGER], f"cat {SHARED_FOLDER}/jobs", check=False).splitlines()

    def finish_job(self, release):
        self.ssh(ADDRESS[MANAGER], f"touch {SHARED_FOLDER}/finish.{release}")

    def pin_host_keys(self):
        """Trust the host keys in the stack's outputs. Plain Pulumi does not add a new node's key."""
        with (self.folder / "known_hosts").open("a") as file:
            print(*self.outputs()["sshKnownHosts"], sep="\n", file=file)

    def state_of(self, node):
        script = f"docker node inspect {node} --format '{{{{.Status.State}}}}'"
        return self.ssh(ADDRESS[MANAGER], script, check=False).strip()

    def settle(self, nodes, count):
        """Wait until `count` tasks run and the manager agrees with these nodes. The checks report a timeout."""
        tasks = "docker stack ps app --no-trunc --filter desired-state=running --format '{{.ID}} {{.CurrentState}}'"
        containers = """docker ps --format '{{.Label "com.docker.swarm.task.id"}}'"""
        limit = time.monotonic() + SETTLE
        while time.monotonic() < limit:
            rows = [line.split() for line in self.ssh(ADDRESS[MANAGER], tasks, check=False).splitlines()]
            started = {row[0]: row[1] for row in rows if row[1] != "Pending"}
            if len(started) >= count and set(started.values()) <= {"Running"}:
                live = {task for node in nodes for task in self.ssh(ADDRESS[node], containers, check=False).split()}
                if live == started.keys():
                    return
            time.sleep(2)

    def probe(self, nodes):
        """Return what each container on these nodes reads, by kind, and make it write a new token."""
        token, readings = uuid.uuid4().hex[:8], {}
        script = f"set -e; for id in $(docker ps -q); do docker exec $id sh -c {shlex.quote(PROBE)} {token}; done"
        for node in nodes:
            for line in self.ssh(ADDRESS[node], script).splitlines():
                kind, found, beside = line.split(",")
                assert kind not in readings, f"{kind} runs on both {node} and {readings[kind].node}"
                readings[kind] = Reading(node, found, self.written.get(kind, ""), beside)
                self.written[kind], self.last_node[kind] = token, node
        return readings
