"""A switch in user space that delays and drops the hosts' packets; the kernel may have no netem."""

import fcntl
import mmap
import os
import random
import select
import struct
import time
from collections import deque
from collections.abc import Generator, Iterable, Sequence
from contextlib import contextmanager, suppress
from itertools import product
from typing import NoReturn

from tests.cluster.chaos.net import Host, enter, leave, run

ROUND_TRIP_S = 0.010
_TUNSETIFF, _TUN_WITHOUT_HEADER = 0x400454CA, 0x1001
_DESTINATION = slice(16, 20)
"""In the header of an IPv4 packet."""
_MTU = 9000


@contextmanager
def on(host: Host) -> Generator[None]:
    """Open the block's sockets on this host. They stay there afterwards."""
    enter(host)
    try:
        yield
    finally:
        leave()


class Switch:
    """Forwards packets in a child process, so create it before any thread. The child ends with
    the pid namespace."""

    def __init__(self, hosts: Sequence[Host]) -> None:
        self._hosts = hosts
        self._percent_lost = mmap.mmap(-1, len(hosts) ** 2)
        ports = [_plug(host) for host in hosts]
        if os.fork() == 0:
            try:
                self._forward(ports)
            finally:
                os._exit(1)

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

    def _forward(self, ports: Sequence[int]) -> NoReturn:
        with suppress(OSError):
            os.nice(-10)  # A busy machine should not lengthen the links.
        numbers = {bytes(map(int, h.address.split("."))): n for n, h in enumerate(self._hosts)}
        under_way: deque[tuple[float, int, bytes]] = deque()
        while True:
            wait = max(0.0, under_way[0][0] - time.monotonic()) if under_way else None
            for port in select.select(ports, [], [], wait)[0]:
                packet = os.read(port, _MTU)
                receiver = numbers.get(packet[_DESTINATION])
                if packet[0] >> 4 != 4 or receiver is None:
                    continue
                link = self._link(ports.index(port), receiver)
                if random.random() * 100 >= self._percent_lost[link]:
                    under_way.append((time.monotonic() + ROUND_TRIP_S / 2, ports[receiver], packet))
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
