"""Runs a cluster and its standby cluster, for tests and benchmarks of the switch between them."""

import os
from collections.abc import Generator, Mapping
from contextlib import AbstractContextManager, ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from tests.rigs import timeouts
from tests.rigs.cluster.command import Finished
from tests.rigs.cluster.configured import HOST, PASSWORD, ConfiguredCluster
from tests.rigs.cluster.local_gate import LocalGate, local_gate
from tests.rigs.cluster.writers import CREATE
from tests.rigs.waiting import until

SLOT = "between_sites"


@dataclass(slots=True)
class TwoSites:
    """`old` has the primary, and `new` follows it."""

    old: ConfiguredCluster
    new: ConfiguredCluster

    def switch(self, *options: str) -> Finished:
        """Run `switch-cluster` on the standby cluster."""
        # The relative path keeps the command from counting as a member's process.
        upstream = os.path.relpath(self.old.file(self.old.names[0]), self.new.base)
        return self.new.cli("switch-cluster", "--force", f"--upstream={upstream}", *options)

    def wait_ready(self) -> None:
        """Wait until nothing prevents a switch."""

        def check() -> bool:
            done = self.switch("--check")
            assert done.code == 0, done.message
            return True

        until("a switch is possible", check, every=1.0, ignoring=AssertionError)

    def exchange(self) -> None:
        """Note that the sites have changed places."""
        self.old, self.new = self.new, self.old

    def gate(self, folder: Path, *sites: ConfiguredCluster) -> AbstractContextManager[LocalGate]:
        """Run a gate that is given these sites, or both."""
        ports = (port for site in sites or (self.old, self.new) for port in site.rest.values())
        return local_gate(folder, *(f"--agent=http://{HOST}:{port}" for port in ports))


def through(gate: LocalGate) -> str:
    return f"host={HOST} port={gate.port} user=postgres password='{PASSWORD}' dbname=postgres"


def address_of(site: ConfiguredCluster) -> dict[str, str]:
    ports = [str(port) for port in site.ports.values()]
    return {"host": ",".join([HOST] * len(ports)), "port": ",".join(ports)}


@contextmanager
def two_sites(bin_dir: Path, dynamic: Mapping[str, Any] | None = None) -> Generator[TwoSites]:
    """Each has two members and the `dynamic` configuration. They have the writers' table."""
    dynamic = {"synchronous_mode": True, **(dynamic or {})}
    slots = {**dynamic.get("slots", {}), SLOT: {"type": "physical"}}
    with ExitStack() as stack:
        old = ConfiguredCluster(bin_dir, ("a1", "a2"), {**dynamic, "slots": slots})
        stack.enter_context(old)
        follows = {**address_of(old), "primary_slot_name": SLOT}
        new = ConfiguredCluster(bin_dir, ("b1", "b2"), {**dynamic, "standby_cluster": follows})
        stack.enter_context(new)
        old.start("a1").wait_passing("/primary")
        if timeouts.is_patient():  # Benchmarks measure the usual logins.
            old.make_logins_cheap("a1")
        old.start("a2").wait_passing("/replica", "a2")
        old.sql("a1", CREATE)
        new.start().wait_passing("/health", "b1", "b2")
        yield TwoSites(old, new)
