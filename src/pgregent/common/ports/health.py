"""What the adapters report about the disks and the DCS's servers. Sizes are bytes.

Agents send these types to `pgregent doctor` of any release, so a new field needs a default.
"""

from dataclasses import dataclass

from pgregent.common.ports.unchecked import Unchecked


@dataclass(frozen=True, slots=True, kw_only=True)
class Disk:
    """The size and free bytes of a file system. `directory` is the first of the member's
    directories that lies on it."""

    directory: str
    size: int
    free: int


@dataclass(frozen=True, slots=True, kw_only=True)
class DcsServer:
    """One server of the DCS. `error` is empty if the server works. `size` and `quota` are its
    database's bytes and their limit, or 0 if no limit is known."""

    name: str
    error: str = ""
    size: int = 0
    quota: int = 0
    host: str = ""
    votes: bool = True
    """False for an observer of ZooKeeper."""
    version: str = ""
    """The release of the server's program; empty if it is unknown."""


@dataclass(frozen=True, slots=True)
class DcsFacts:
    """The state of the DCS's servers as one member sees it. `product` is the kind of DCS, named
    like its section in the configuration file."""

    product: str
    servers: tuple[DcsServer, ...] = ()
    ensemble: int = 0
    """The number of voting servers; 0 if the DCS does not tell."""
    alarms: tuple[str, ...] = ()
    unchecked: tuple[Unchecked, ...] = ()
