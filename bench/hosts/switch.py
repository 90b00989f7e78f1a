"""A switch in user space that delays and drops the hosts' packets; the kernel may have no netem."""

import fcntl
import mmap
import os
import random
import select
import struct
import time
from collections import deque
from collections.abc import Iterable, Sequence
from contextlib import suppress
from itertools import product

from tests.rigs.chaos.net import Host, on, run

_TUNSETIFF, _TUN_WITHOUT_HEADER = 0x400454CA, 0x1001
_DESTINATION = slice(16, 20)
"""In the header of an IPv4 packet."""
_MTU = 9000


class Switch:
    """Forwards packets in a child process, so create it before any thread."""

    def __init__(self, hosts: Sequence[Host]) -> None:
        self._hosts = hosts
        self._percent_lost = mmap.mmap(-1, len(hosts) ** 2)
        self._round_trip_ms = mmap.mmap(-1, 1)
        ports = [_plug(host) for host in hosts]
        parent_ended, self._parent_lives = os.pipe()
        self._child = os.fork()
        if self._child == 0:
            try:
                os.close(self._parent_lives)
                self._forward(ports, parent_ended)
            finally:
                os._exit(1)
        for descriptor in (*ports, parent_ended):
            os.close(descriptor)

    def close(self) -> None:
        """Stop forwarding. The end of this process has the same effect."""
        os.close(self._parent_lives)
        os.waitpid(self._child, 0)

    def delay(self, round_trip_ms: int) -> None:
        """Delay each packet from now on by half of this time, which is at most 255 ms."""
        self._round_trip_ms[0] = round_trip_ms

    def drop(self, senders: Iterable[Host], receivers: Iterable[Host], percent: int = 100) -> None:
        """Lose packets in one direction. A host always reaches itself."""
        for sender, receiver in product(senders, receivers):
            link = self._link(self._hosts.index(sender), self._hosts.index(receiver))
            self._percent_lost[link] = percent

    def cut_off(self, hosts: Sequence[Host]) -> None:
        """Separate each of these hosts from all others."""
        self.drop(hosts, self._hosts)
        self.drop(self._hosts, hosts)

    def mend(self) -> None:
        """Restore every link."""
        self.drop(self._hosts, self._hosts, percent=0)

    def _link(self, sender: int, receiver: int) -> int:
        return sender * len(self._hosts) + receiver

    def _forward(self, ports: Sequence[int], parent_ended: int) -> None:
        with suppress(OSError):
            os.nice(-10)  # A busy machine should not lengthen the links.
        numbers = {bytes(map(int, h.address.split("."))): n for n, h in enumerate(self._hosts)}
        under_way: deque[tuple[float, int, bytes]] = deque()
        while True:
            wait = max(0.0, under_way[0][0] - time.monotonic()) if under_way else None
            for port in select.select([*ports, parent_ended], [], [], wait)[0]:
                if port == parent_ended:
                    return
                packet = os.read(port, _MTU)
                receiver = numbers.get(packet[_DESTINATION])
                if packet[0] >> 4 != 4 or receiver is None:
                    continue
                link = self._link(ports.index(port), receiver)
                if random.random() * 100 >= self._percent_lost[link]:
                    due = time.monotonic() + self._round_trip_ms[0] / 2000
                    under_way.append((due, ports[receiver], packet))
            while under_way and under_way[0][0] <= time.monotonic():
                _, port, packet = under_way.popleft()
                with suppress(OSError):
                    os.write(port, packet)


def _plug(host: Host) -> int:
    """Give the host its interface, and return the switch's end of it."""
    with on(host):
        port = os.open("/dev/net/tun", os.O_RDWR | os.O_NONBLOCK)
        fcntl.ioctl(port, _TUNSETIFF, struct.pack("16sH22x", b"eth0", _TUN_WITHOUT_HEADER))
    script = (
        "link set lo up\n"
        f"address add {host.address}/24 dev eth0\n"
        f"link set eth0 mtu {_MTU} txqueuelen 5000 up\n"
    )
    run("ip", "-n", host.namespace, "-batch", "-", stdin=script)
    return port
