"""Keeps the replication password in the file named by postgresql.pgpass, for the operator's
programs. The file may hold other passwords. The walreceiver does not read it: it has its own file,
which sealing removes."""

import logging
import os
import re
from pathlib import Path

from pgregent.common.utilities.atomic_files import file_error, write_file
from pgregent.core.errors import Refused
from pgregent.member.server.server_config import ServerConfig
from pgregent.postgres.instance import Directories

log = logging.getLogger("pgregent")

_MARKER = "# pgregent writes the next line.\n"
_AGENT_ENTRY = re.compile(rf"^{re.escape(_MARKER)}.*\n?", re.MULTILINE)


def update(config: ServerConfig, entries: str) -> None:
    """Replace the agent's entries, and put them first: libpq uses the first match. A failure is
    only logged, since the server does not depend on this file."""
    if (file := config.pgpass) is None:
        return
    ours = "".join(f"{_MARKER}{line}\n" for line in entries.removesuffix("\n").split("\n"))
    try:
        before = _read(config, file)
        others = _AGENT_ENTRY.sub("", before)
        if ours + others != before:
            write_file(file, ours + others, config.owner, durably=bool(others))
    except OSError as error:
        log.warning("postgresql.pgpass: %s", file_error(error, f"could not read {file}"))
    except Refused as error:
        log.warning("postgresql.pgpass: %s", error)


def _read(dirs: Directories, file: Path) -> str:
    """Read the file. Raises Refused if another user owns it, whose passwords PostgreSQL's user must
    not get, and OSError, also for a symbolic link."""
    try:
        fd = os.open(file, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK | os.O_CLOEXEC)
    except FileNotFoundError:
        return ""
    with open(fd, "rb") as opened:
        if os.fstat(fd).st_uid != (os.geteuid() if dirs.owner is None else dirs.owner.uid):
            raise Refused(f"{file} does not belong to PostgreSQL's user: change its owner")
        return opened.read().decode("utf-8", "surrogateescape")
