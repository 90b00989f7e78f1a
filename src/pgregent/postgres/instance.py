"""Describes a PostgreSQL server on this host: its directories, programs, address and login.

A function takes the smallest description that it needs: `Directories` if it only handles files, and
`Instance` if it also runs a program or a statement. A member's `ServerConfig` extends both, so
its callers pass the current configuration, and keep no part that a reload could outdate.
"""

import os
import re
from collections.abc import Mapping
from contextlib import AbstractAsyncContextManager
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Self

from pgregent.common.utilities.atomic_files import Owner
from pgregent.postgres.connections.sql import Connection, Credentials, Server, session
from pgregent.postgres.formats.conf_format import HBA_CONF, IDENT_CONF, POSTGRESQL_CONF
from pgregent.postgres.system.postmaster import listen_address
from pgregent.postgres.wal.control_file import ControlData, controldata

_WILDCARD_TO_LOOPBACK = {"": "127.0.0.1", "*": "127.0.0.1", "0.0.0.0": "127.0.0.1", "::": "::1"}
"""The address to connect to for each wildcard listen address."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Directories:
    """Where a server's files are, and who owns them."""

    data_dir: Path
    owner: Owner | None
    config_dir: Path | None = None

    @property
    def major(self) -> int:
        """The PostgreSQL major version of the data directory. Raises OSError."""
        return int((self.data_dir / "PG_VERSION").read_text())

    @property
    def state_dir(self) -> Path:
        """Where pgregent's files are: next to the data directory, to outlive a container."""
        return self.data_dir.with_name(self.data_dir.name + ".pgregent")

    @property
    def conf_dir(self) -> Path:
        """Where PostgreSQL's configuration files are."""
        return self.config_dir or self.data_dir

    @property
    def conf_file(self) -> Path:
        return self.conf_dir / POSTGRESQL_CONF

    @property
    def passfile(self) -> Path:
        """The walreceiver's password file, which exists only while the server has an upstream."""
        return self.state_dir / "upstream.pgpass"

    @property
    def tools_passfile(self) -> Path:
        """The password file of pg_rewind."""
        return self.state_dir / "tools.pgpass"

    @property
    def socket_dir(self) -> Path:
        """Holds pgregent's socket, and any socket configured inside the data directory."""
        return self.state_dir / "socket"

    @property
    def relative_socket_dir(self) -> str:
        """`socket_dir` relative to the data directory, because socket paths must be short."""
        return os.path.relpath(os.path.realpath(self.socket_dir), os.path.realpath(self.data_dir))

    def outside_data_dir(self, given: str) -> str:
        """Replace the socket directories that are inside the data directory with `socket_dir`."""
        directories = (d.strip() for d in given.split(",") if d.strip())
        return ", ".join(dict.fromkeys(map(self._outside, directories)))

    def _outside(self, directory: str) -> str:
        if directory.startswith("@"):
            return directory
        resolved = Path(os.path.normpath(self.data_dir / directory))
        return self.relative_socket_dir if resolved.is_relative_to(self.data_dir) else directory

    @property
    def path_arguments(self) -> tuple[str, ...]:
        """The postgres arguments that locate its files. They override the configuration files."""
        found = {
            "config_file": self.conf_file,
            "data_directory": self.data_dir,
            "hba_file": self.conf_dir / HBA_CONF,
            "ident_file": self.conf_dir / IDENT_CONF,
        }
        settings = (f"--{name}={path.absolute()}" for name, path in found.items())
        return ("-D", str(self.data_dir.absolute()), *settings)


@dataclass(frozen=True, slots=True, kw_only=True)
class Instance(Directories):
    """A server that can be run and queried. A new address applies at its next start."""

    name: str
    """What messages call it."""
    bin_dir: Path
    user: str | None
    """The name of `owner`."""
    log_file: Path
    listen_host: str
    port: int
    superuser: Credentials
    parameters: Mapping[str, str] = frozendict()
    use_unix_socket: bool = False
    running_address: Server | None = None
    """The running server's address, if it differs from the configured one."""

    def control_data(self, data_dir: Path | None = None) -> ControlData:
        """Run pg_controldata on this or another data directory. Blocks. Raises Refused,
        Unavailable."""
        return controldata(self.bin_dir, data_dir or self.data_dir)

    def as_started(self) -> Self:
        """Return a copy with the running server's config_dir, address and port. Raises OSError."""
        options = (self.data_dir / "postmaster.opts").read_text()
        named = re.search(rf'"--config_file=([^"]*)/{POSTGRESQL_CONF}"', options)
        folder = Path(named[1]) if named else self.data_dir
        same = folder == self.data_dir.absolute()
        found = listen_address(self.data_dir)
        moved = found not in (None, (self._first_host, self.port))
        still_at = Server(*found) if found is not None and moved else None
        return replace(self, config_dir=None if same else folder, running_address=still_at)

    @property
    def local(self) -> Server:
        """The address that pgregent connects to. Even with `use_unix_socket` this is TCP if the
        running server was started without the socket."""
        at = self.running_address or Server(self._first_host, self.port)
        if self.use_unix_socket and (self.socket_dir / f".s.PGSQL.{at.port}").exists():
            return Server(str(self.socket_dir), at.port)
        return Server(_WILDCARD_TO_LOOPBACK.get(at.host, at.host), at.port)

    def local_session(self, database: str = "") -> AbstractAsyncContextManager[Connection]:
        """Open a superuser session, which has the configuration that the postmaster read last."""
        return session(self.local, self.superuser, timeout=2.0, dbname=database, superuser=True)

    @property
    def tcp_host(self) -> str:
        """The first listen address, in a form that a client can connect to."""
        return _WILDCARD_TO_LOOPBACK.get(self._first_host, self._first_host)

    @property
    def _first_host(self) -> str:
        return self.listen_host.split(",")[0].strip()

    @property
    def socket_directories(self) -> str:
        """unix_socket_directories outside the data directory, where sockets break pg_rewind."""
        given = self.outside_data_dir(self.parameters.get("unix_socket_directories", ""))
        own = [self.relative_socket_dir] if self.use_unix_socket else []
        return ", ".join(dict.fromkeys([*given.split(", "), *own] if given else own))
