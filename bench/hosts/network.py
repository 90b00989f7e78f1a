"""Three hosts on a switch that delays their packets, and a fourth for the clients. Needs root."""

import os
import shutil
from collections.abc import Generator
from contextlib import ExitStack, closing, contextmanager
from typing import Self

from bench.hosts.switch import Switch
from pgregent.member.server.promotion.segment_filling import MIN_ROUND_TRIP
from tests.rigs.chaos.net import Host, on, remove_namespaces, run

SUBNET = "192.0.2.0/24"
_PROGRAMS = ("etcd", "ip", "nsenter")


def why_unavailable() -> str:
    """Return what this machine lacks for hosts with an etcd member each, or ""."""
    if os.geteuid() != 0:
        return "root is needed, to create network namespaces"
    if missing := [program for program in _PROGRAMS if not shutil.which(program)]:
        return f"these programs are not in PATH: {', '.join(missing)}"
    return ""


def _host(name: str, number: int) -> Host:
    return Host(name, f"192.0.2.{number}", f"pgregent-bench-{os.getpid()}-{name}")


class Network:
    """Use as a context manager. Inside, this thread and all that it starts are on the clients'
    host, which has a link without delay to each of the others."""

    def __init__(self, round_trip_ms: int) -> None:
        # Agents measure the round trip when they connect, so distant hosts must always look
        # distant. The full delay would only slow down the clones and rewinds between the rounds.
        self._between_rounds_ms = min(round_trip_ms, round(MIN_ROUND_TRIP * 1000))
        self.hosts = [_host(f"n{number}", number) for number in (1, 2, 3)]
        self._clients = _host("clients", 100)

    def __enter__(self) -> Self:
        namespaces = [host.namespace for host in (*self.hosts, self._clients)]
        with ExitStack() as stack:
            stack.callback(remove_namespaces, namespaces)
            for namespace in namespaces:
                run("ip", "netns", "add", namespace)
            self._switch = stack.enter_context(closing(Switch(self.hosts)))
            self._switch.delay(self._between_rounds_ms)
            _configure(self._clients, "link set lo up")
            for host in self.hosts:
                self._link_clients_to(host)
            stack.enter_context(on(self._clients))
            self._stack = stack.pop_all()
        return self

    def __exit__(self, *_: object) -> None:
        self._stack.close()

    def _link_clients_to(self, host: Host) -> None:
        pair = f"link add name {host.name} type veth peer name clients netns {host.namespace}"
        _configure(self._clients, pair)
        for near, far in ((self._clients, host), (host, self._clients)):
            address = f"address add {near.address} peer {far.address} dev {far.name}"
            _configure(near, address, f"link set {far.name} up")

    @contextmanager
    def delayed(self, round_trip_ms: int) -> Generator[None]:
        """Delay the packets between the three hosts during the block."""
        self._switch.delay(round_trip_ms)
        try:
            yield
        finally:
            self._switch.delay(self._between_rounds_ms)


def _configure(host: Host, *commands: str) -> None:
    run("ip", "-n", host.namespace, "-batch", "-", stdin="\n".join(commands) + "\n")
