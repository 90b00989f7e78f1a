"""Installs the cluster of docs/install.md, from the real package of `make deb`."""

from collections.abc import Generator, Mapping
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path

from tests.rigs.hosts import packages, refusals
from tests.rigs.hosts.debian import DEBIAN_12, Debian
from tests.rigs.hosts.demo import Demo
from tests.rigs.hosts.hosts import Admin, Hosts, what_is_missing
from tests.rigs.hosts.page import DOCS, Block, blocks

INSTALL, OPERATIONS = DOCS / "install.md", DOCS / "operations.md"
MEMBERS = {"db1": 11, "db2": 12, "db3": 13}
CLIENT = 100


def manual() -> list[Block]:
    return [*blocks(INSTALL), *blocks(OPERATIONS)]


@contextmanager
def installed(
    built: packages.Packages, directory: Path, spare: Mapping[str, int], debian: Debian = DEBIAN_12
) -> Generator[Demo]:
    """Boot hosts, and install the cluster on them. The `spare` hosts get the package files too, but
    do not become members."""
    assert what_is_missing() == ""
    with Hosts({**MEMBERS, **spare}, CLIENT, debian) as hosts:
        pages = [replace(block, text=debian.adapted(block.text)) for block in manual()]
        demo = Demo(hosts, Admin(directory), pages, MEMBERS)
        for host in demo.known.values():
            host.receive(built.program)
            host.receive(built.patroni_names)
        try:
            # What Debian's packages start by themselves.
            refusals.start_debian_cluster(demo.hosts["db1"])
            demo.hosts["db1"].sh("systemctl enable --now etcd haproxy")
            demo.follow("1. Prepare")
            demo.follow("2. Install")
            demo.follow("3. Connect")
            demo.follow("Firewall")
            yield demo
        except AssertionError as error:
            raise AssertionError(f"{error}\n{demo.logs()}") from error
