"""A link with a delay and a limited rate between two network namespaces, for kernels without netem.

The program starts in the lab's namespace, and then moves into a new one, which is the workstation's. It copies packets
between a TUN device in each. Each line on stdin is a JSON object with changes to the link, and is answered with the
counters. The program exits at the end of stdin, and the workstation's namespace goes with it.
"""

import ctypes
import fcntl
import json
import os
import select
import socket
import struct
import subprocess
import time
from collections import Counter, deque

LAB_END, WORKSTATION = "172.31.255.1", "172.31.255.2"
#: WireGuard's default.
MTU = 1420
#: Seconds of traffic that wait for the link before packets are dropped.
QUEUE = 0.25
TUNSETIFF, IFF_TUN_NO_PI, CLONE_NEWNET = 0x400454CA, 0x1001, 0x40000000
TCP, RST, SYN, ACK = 6, 0x04, 0x02, 0x10


def device(own, peer, *more):
    descriptor = os.open("/dev/net/tun", os.O_RDWR | os.O_NONBLOCK)
    fcntl.ioctl(descriptor, TUNSETIFF, struct.pack("16sH", b"vpn", IFF_TUN_NO_PI))
    lines = [f"address add {own} peer {peer} dev vpn", f"link set vpn mtu {MTU} txqueuelen 5000 up", *more]
    subprocess.run(["ip", "-batch", "-"], input="\n".join(lines), text=True, check=True)
    return descriptor


def checksum(data):
    total = sum(struct.unpack(f"!{len(data) // 2}H", data))
    while total >> 16:
        total = (total & 0xFFFF) + (total >> 16)
    return struct.pack("!H", total ^ 0xFFFF)


def reset_for(packet):
    """Return the RST that answers a TCP segment with an acknowledgment (RFC 9293, 3.10.7.1)."""
    tcp, addresses = packet[(packet[0] & 15) * 4 :], packet[16:20] + packet[12:16]
    segment = tcp[2:4] + tcp[:2] + tcp[8:12] + bytes(4) + bytes([5 << 4, RST, 0, 0])
    segment += checksum(addresses + bytes([0, TCP, 0, 20]) + segment + bytes(4)) + bytes(2)
    header = bytes([0x45, 0, 0, 40, 0, 0, 0, 0, 64, TCP])
    return header + checksum(header + addresses) + addresses + segment


class Direction:
    def __init__(self, name, source, sink):
        self.name, self.source, self.sink = name, source, sink
        self.queue, self.free_at = deque(), 0.0
        #: The last segment with an acknowledgment, by connection.
        self.last = {}


class Relay:
    def __init__(self, lab, workstation):
        self.directions = [Direction("up", workstation, lab), Direction("down", lab, workstation)]
        self.delay = self.rate = self.silent_until = 0
        #: The connections that were reset. Like a router that lost its state, the link answers them with RST.
        self.forgotten = set()
        #: Bytes by direction and by the address at the lab's end.
        self.counted = Counter()

    def take(self, way, packet, now):
        if packet[0] >> 4 != 4 or now < self.silent_until:
            return
        peer = packet[16:20] if way.name == "up" else packet[12:16]
        if packet[9] == TCP:
            tcp = packet[(packet[0] & 15) * 4 :]
            connection = peer, frozenset((tcp[:2], tcp[2:4]))
            if tcp[13] & SYN:
                self.forgotten.discard(connection)
            if connection in self.forgotten:
                if tcp[13] & ACK and not tcp[13] & RST:
                    os.write(way.source, reset_for(packet))
                return
            if tcp[13] & ACK:
                way.last[connection] = packet
        if way.free_at - now > QUEUE:
            return
        way.free_at = max(way.free_at, now) + (len(packet) * 8 / self.rate if self.rate else 0)
        way.queue.append((way.free_at + self.delay / 2, packet))
        self.counted[f"{way.name} {socket.inet_ntoa(peer)}"] += len(packet)

    def obey(self, change):
        self.delay, self.rate = change.get("delay", self.delay), change.get("rate", self.rate)
        if "blackhole" in change:
            self.silent_until = time.monotonic() + change["blackhole"]
        for way in self.directions if change.get("reset") else ():
            self.forgotten.update(way.last)
            for packet in way.last.values():
                os.write(way.source, reset_for(packet))
            way.last.clear()
        print(json.dumps(self.counted), flush=True)

    def run(self):
        while True:
            due = min((way.queue[0][0] for way in self.directions if way.queue), default=None)
            timeout = None if due is None else max(due - time.monotonic(), 0.001)
            readable = select.select([0, *(way.source for way in self.directions)], [], [], timeout)[0]
            if 0 in readable:
                if not (line := os.read(0, 4096)):
                    return
                self.obey(json.loads(line))
            now = time.monotonic()
            for way in self.directions:
                for _ in range(256 if way.source in readable else 0):
                    try:
                        self.take(way, os.read(way.source, MTU), now)
                    except BlockingIOError:
                        break
                while way.queue and way.queue[0][0] <= now:
                    os.write(way.sink, way.queue.popleft()[1])


def main():
    os.nice(-10)  # A link does not slow down when the machine is busy.
    lab = device(LAB_END, WORKSTATION)
    if ctypes.CDLL(None, use_errno=True).unshare(CLONE_NEWNET):
        raise OSError(ctypes.get_errno(), "cannot create a network namespace")
    Relay(lab, device(WORKSTATION, LAB_END, "link set lo up", "route add default dev vpn")).run()


if __name__ == "__main__":
    main()
