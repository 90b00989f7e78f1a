"""Connects network namespaces (hosts) by a bridge, with links that can be cut, lossy or slow.

The addresses are in 192.0.2.0/24, which is reserved for documentation. No packet leaves this
machine.
"""

import ctypes
import itertools
import os
import signal
import subprocess
import sys
from collections.abc import Collection, Generator, Iterable
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field
from pathlib import Path

from tests.rigs.cluster.processes import alive, send
from tests.rigs.waiting import LIMIT_S, until

PREFIX = "pgrchaos"
NETNS = Path("/run/netns")
_BRIDGE = "net"
_CLONE_NEWNET = 0x40000000
_numbers = itertools.count(1)
_libc = ctypes.CDLL(None, use_errno=True)
_home = os.open("/proc/self/ns/net", os.O_RDONLY | os.O_CLOEXEC)


def run(*command: str, stdin: str = "", timeout: float = LIMIT_S) -> str:
    """Run a command and return its output. If it fails, raise AssertionError with its stderr."""
    done = subprocess.run(
        command, input=stdin, capture_output=True, text=True, timeout=timeout, check=False
    )
    assert done.returncode == 0, f"{' '.join(command)}: {done.stderr.strip()}"
    return done.stdout


@dataclass(slots=True)
class Host:
    """One network namespace. It drops all packets from the hosts in `deaf_to`, and the given
    percentage of the packets from each host in `loss`."""

    name: str
    address: str
    namespace: str
    deaf_to: set[str] = field(default_factory=set[str])
    loss: dict[str, int] = field(default_factory=dict[str, int])
    bridge: str = "br0"

    @property
    def prefix(self) -> list[str]:
        """The words that make a command run on this host, without an additional process."""
        return ["nsenter", f"--net={NETNS / self.namespace}"]

    def rules(self, addresses: dict[str, str]) -> str:
        """Return the nft script that drops incoming packets according to `deaf_to` and `loss`."""
        lines = ["flush chain inet chaos input"]
        add = "add rule inet chaos input ip saddr"
        lines += [f"{add} {addresses[name]} drop" for name in sorted(self.deaf_to)]
        lines += [
            f"{add} {addresses[name]} numgen random mod 100 < {percent} drop"
            for name, percent in sorted(self.loss.items())
        ]
        return "\n".join(lines) + "\n"


_TABLE = """\
table inet chaos {
  chain input {
    type filter hook input priority 0;
  }
}
"""

# Resets and ICMP errors are the firewall's own replies.
_FIREWALL = """\
table ip firewall {{
  chain input {{
    type filter hook input priority 0;
    ip saddr {{ {others} }} ip protocol tcp tcp flags & rst == 0 {incoming}
  }}
  chain output {{
    type filter hook output priority 0;
    ip daddr {{ {others} }} ip protocol tcp tcp flags & rst == 0 {outgoing}
  }}
}}
"""
_ISOLATION = """\
table bridge isolation {{
  chain forward {{
    type filter hook forward priority 0;
    ip saddr {{ {one} }} ip daddr {{ {other} }} drop
    ip saddr {{ {other} }} ip daddr {{ {one} }} drop
  }}
}}
"""
_SILENCE = """\
table bridge silence {{
  chain forward {{
    type filter hook forward priority 0;
    ip saddr {address} drop
    ip daddr {address} drop
  }}
}}
"""
_BLACKOUT = """\
table bridge blackout
delete table bridge blackout
table bridge blackout {{
  set hosts {{ type ipv4_addr; flags timeout; elements = {{ {elements} }}; }}
  chain forward {{
    type filter hook forward priority 0;
    ip saddr @hosts drop
  }}
}}
"""


class Net:
    """A bridge and its hosts. Every change of a link is in effect when the call returns."""

    def __init__(self) -> None:
        self.hosts: dict[str, Host] = {}
        self._prefix = f"{PREFIX}-{os.getpid()}-{next(_numbers)}"
        self._bridge = f"{self._prefix}-{_BRIDGE}"
        self._relays = ExitStack()

    def __enter__(self) -> Net:
        run("ip", "netns", "add", self._bridge)
        run("ip", "-n", self._bridge, "link", "add", "br0", "type", "bridge")
        run("ip", "-n", self._bridge, "link", "set", "br0", "up")
        return self

    def __exit__(self, *_: object) -> None:
        self._relays.close()
        remove_namespaces([self._bridge, *(host.namespace for host in self.hosts.values())])
        self.hosts.clear()

    def add_site(self, site: str, seconds: float) -> None:
        """Make a bridge whose cable to the main one delays every packet by `seconds`."""
        script = [f"link add br-{site} type bridge", f"link set br-{site} up"]
        for end, bridge in ((f"{site}-in", f"br-{site}"), (f"{site}-out", "br0")):
            script += [f"link add {end} type veth peer name {end}-b", f"link set {end} up"]
            script.append(f"link set {end}-b master {bridge} up")
        run("ip", "-n", self._bridge, "-batch", "-", stdin="\n".join(script) + "\n")
        self._relays.enter_context(_relay(self._bridge, f"{site}-in", f"{site}-out", seconds))

    def add(self, name: str, number: int, site: str = "") -> Host:
        """Make a host; its address ends in `number`."""
        host = Host(name, f"192.0.2.{number}", f"{self._prefix}-{name}")
        host.bridge = f"br-{site}" if site else host.bridge
        self.hosts[name] = host
        run("ip", "netns", "add", host.namespace)
        run(
            *("ip", "link", "add", "eth0", "netns", host.namespace, "type", "veth"),
            *("peer", "name", name, "netns", self._bridge),
        )
        script = (
            "link set lo up\n"
            f"addr add {host.address}/24 dev eth0\n"
            "link set eth0 up\n"
        )  # fmt: skip
        run("ip", "-n", host.namespace, "-batch", "-", stdin=script)
        run("ip", "-n", self._bridge, "link", "set", "dev", name, "master", host.bridge, "up")
        self._nft(host, _TABLE)
        return host

    def _nft(self, host: Host, script: str) -> None:
        run(*host.prefix, "nft", "-f", "-", stdin=script)

    def nft(self, name: str, script: str) -> None:
        """Run an nft script on a host."""
        self._nft(self.hosts[name], script)

    def _apply(self, names: Iterable[str]) -> None:
        addresses = {host.name: host.address for host in self.hosts.values()}
        for name in names:
            self._nft(self.hosts[name], self.hosts[name].rules(addresses))

    def cut(self, sender: str, receiver: str) -> None:
        """Drop all packets from `sender` to `receiver`. The other direction is not affected."""
        self.hosts[receiver].deaf_to.add(sender)
        self._apply([receiver])

    def split(self, one: Iterable[str], other: Iterable[str]) -> None:
        """Drop all packets between the hosts in `one` and those in `other`, in both directions."""
        one, other = list(one), list(other)
        for a in one:
            self.hosts[a].deaf_to.update(other)
        for b in other:
            self.hosts[b].deaf_to.update(one)
        self._apply([*one, *other])

    def isolate(self, inside: Collection[str], also: Collection[str] = ()) -> None:
        """Separate these hosts from those of other sites, and from `also`, all at one moment."""
        one = ", ".join(self.hosts[name].address for name in inside)
        apart = (h for h in self.hosts.values() if h.bridge != "br0" or h.name in also)
        other = ", ".join(host.address for host in apart if host.name not in inside)
        self._on_bridge(_ISOLATION.format(one=one, other=other))

    def _on_bridge(self, script: str) -> None:
        run("nsenter", f"--net={NETNS / self._bridge}", "nft", "-f", "-", stdin=script)

    def lose(self, name: str, percent: int) -> None:
        """Drop this percentage of the packets to and from a host."""
        others = [other for other in self.hosts if other != name]
        for other in others:
            self.hosts[other].loss[name] = percent
            self.hosts[name].loss[other] = percent
        self._apply([name, *others])

    def mend(self) -> None:
        """Restore every link."""
        for host in self.hosts.values():
            host.deaf_to.clear()
            host.loss.clear()
        self._apply(self.hosts)
        self._on_bridge("table bridge isolation\ndelete table bridge isolation\n")

    @contextmanager
    def firewall(
        self, name: str, others: Iterable[str], incoming: str, outgoing: str
    ) -> Generator[None]:
        """Apply these nft verdicts to a host's TCP traffic with `others`, all at one moment."""
        addresses = ", ".join(self.hosts[other].address for other in others)
        self.nft(name, _FIREWALL.format(others=addresses, incoming=incoming, outgoing=outgoing))
        try:
            yield
        finally:
            self.nft(name, "delete table ip firewall\n")

    @contextmanager
    def silenced(self, name: str) -> Generator[None]:
        """Make the bridge drop all packets to and from a host. Its link stays up and ARP is
        answered, as in a cloud's network, so no sender gets an error."""
        self._on_bridge(_SILENCE.format(address=self.hosts[name].address))
        try:
            yield
        finally:
            self._on_bridge("delete table bridge silence\n")

    def black_out(self, seconds: float) -> None:
        """Make the bridge drop all packets from now on. The kernel ends that, so a busy machine
        cannot prolong it."""
        timeout = f"timeout {seconds * 1000:.0f}ms"
        elements = ", ".join(f"{host.address} {timeout}" for host in self.hosts.values())
        self._on_bridge(_BLACKOUT.format(elements=elements))

    def processes(self, name: str) -> set[int]:
        """Return every process in the host's namespace."""
        return processes_in(self.hosts[name].namespace)

    @contextmanager
    def delayed(self, name: str, seconds: float) -> Generator[None]:
        """Delay every packet to and from a host by `seconds`. slow_cable.py forwards the packets,
        because the kernel may have no netem."""
        ip = ("ip", "-n", self._bridge, "link")
        relay = f"{name}-b"
        run(*ip, "add", f"{name}-a", "type", "veth", "peer", "name", relay)
        run(*ip, "set", "dev", f"{name}-a", "up")
        try:
            run(*ip, "set", "dev", relay, "master", self.hosts[name].bridge, "up")
            run(*ip, "set", "dev", name, "nomaster")
            with _relay(self._bridge, name, f"{name}-a", seconds):
                yield
        finally:
            run(*ip, "set", "dev", name, "master", self.hosts[name].bridge)
            run(*ip, "del", relay)


@contextmanager
def _relay(namespace: str, one: str, other: str, seconds: float) -> Generator[None]:
    script = Path(__file__).with_name("slow_cable.py")
    process = subprocess.Popen(
        [
            *("nsenter", f"--net={NETNS / namespace}", sys.executable, "-I", "-S", str(script)),
            *(one, other, str(seconds)),
        ],
        stdout=subprocess.PIPE,
        stdin=subprocess.DEVNULL,
    )
    try:
        assert process.stdout
        assert process.stdout.readline() == b"ready\n", "the slow cable did not start"
        yield
    finally:
        process.kill()
        process.wait(5)


def enter(host: Host) -> None:
    """Move this thread, and all that it starts from now on, to a host."""
    fd = os.open(NETNS / host.namespace, os.O_RDONLY | os.O_CLOEXEC)
    try:
        _setns(fd)
    finally:
        os.close(fd)


@contextmanager
def on(host: Host) -> Generator[None]:
    """Open the block's sockets, and start its processes, on this host. They stay there."""
    before = os.open("/proc/thread-self/ns/net", os.O_RDONLY | os.O_CLOEXEC)
    try:
        enter(host)
        yield
    finally:
        _setns(before)
        os.close(before)


def _setns(fd: int) -> None:
    if _libc.setns(fd, _CLONE_NEWNET):
        code = ctypes.get_errno()
        raise OSError(code, os.strerror(code))


def leave() -> None:
    """Move this thread back to where it was before any `enter`."""
    _setns(_home)


def processes_in(namespace: str) -> set[int]:
    """Return the pids of all processes in a namespace, except the calling process."""
    try:
        inode = os.stat(NETNS / namespace).st_ino
    except FileNotFoundError:
        return set()
    found: set[int] = set()
    for entry in os.listdir("/proc"):
        if entry.isdigit() and int(entry) != os.getpid():
            try:
                if os.stat(f"/proc/{entry}/ns/net").st_ino == inode:
                    found.add(int(entry))
            except OSError:
                continue
    return found


def remove_namespaces(namespaces: Iterable[str]) -> None:
    """Kill all processes in these namespaces, and remove the namespaces."""
    namespaces = list(namespaces)

    def empty() -> bool:
        rest = {pid for namespace in namespaces for pid in processes_in(namespace)}
        rest = {pid for pid in rest if alive(pid)}
        send(rest, signal.SIGKILL)
        return not rest

    until("no process left in our namespaces", empty)
    for namespace in namespaces:
        subprocess.run(["ip", "netns", "del", namespace], capture_output=True, check=False)
