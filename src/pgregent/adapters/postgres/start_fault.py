"""Finds out why a server did not start, if its data is not at fault.

This looks at ports, files and disks, and tries the settings. It does not read the server's log,
which may be in any language.
"""

import asyncio
import os
import re
import socket

from pgregent.adapters.postgres import disks, trial
from pgregent.adapters.postgres.layout import ServerConfig

_ITS_OWN = re.compile(r"PG_VERSION|postgresql\.auto\.conf|base|global|pg_[a-z_]+")
"""The names in the data directory that PostgreSQL reads whatever its settings are."""


async def find(config: ServerConfig) -> str:
    """What has to be put right before the server can start; empty if its data may be at fault."""
    try:
        found = await asyncio.to_thread(_around, config)
    except OSError:
        found = ""
    return found or await trial.complaint(config, nothing_runs=True)


def _around(config: ServerConfig) -> str:
    return _port(config) or _owner(config) or _disk(config)


def _port(config: ServerConfig) -> str:
    """Why the server cannot listen on its port; empty if it can on one address, which is enough for
    PostgreSQL to start."""
    refused = ""
    for host in config.listen_host.split(","):
        name = None if host.strip() in ("*", "") else host.strip()
        for family, kind, _, _, address in socket.getaddrinfo(
            name, config.port, type=socket.SOCK_STREAM, flags=socket.AI_PASSIVE
        ):
            with socket.socket(family, kind) as tried:
                tried.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
                if family == socket.AF_INET6:
                    tried.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 1)
                try:
                    tried.bind(address)
                    tried.listen(1)
                except OSError as error:
                    refused = f"it cannot listen on {address[0]}:{config.port}: {error.strerror}"
                else:
                    return ""
    return refused


def _owner(config: ServerConfig) -> str:
    """What is wrong with the owner or mode of the data directory. PostgreSQL refuses a directory
    that others may enter, and needs to read its own files. The owner of a link does not matter, nor
    do other files in the directory."""
    data, uid = config.data_dir, os.geteuid() if config.owner is None else config.owner.uid
    its_own = (path for path in data.iterdir() if _ITS_OWN.fullmatch(path.name))
    for path in (data, *its_own, *(data / "global").iterdir()):
        if (found := path.stat().st_uid) != uid:
            return f"{path} belongs to user {found}, and PostgreSQL runs as {uid}: change the owner"
    mode = data.stat().st_mode & 0o777
    return f"{data} has mode {mode:04o}: expected 0700 or 0750" if mode & 0o027 else ""


def _disk(config: ServerConfig) -> str:
    data = config.data_dir
    return disks.full(data, data / "pg_wal", *(data / "pg_tblspc").glob("*"))
