"""Notices manual edits of a file that the agent overwrites. The file carries its own checksum,
because a clone, a rewind or a restore replaces it with one that another agent wrote."""

import logging
import re
import zlib
from contextlib import suppress
from pathlib import Path

from pgregent.common.utilities.atomic_files import write_file
from pgregent.core.errors import Refused
from pgregent.postgres.formats.conf_format import (
    HBA_CONF,
    HEADER,
    HOSTS_CONF,
    IDENT_CONF,
    POSTGRESQL_CONF,
)

log = logging.getLogger("pgregent")

CHECKSUM = re.compile(r"^# pgregent: checksum \w{8}\n", re.MULTILINE)
_KEYS = {HBA_CONF: "pg_hba", IDENT_CONF: "pg_ident", HOSTS_CONF: "pg_hosts"}


def with_checksum(text: str) -> str:
    return f"{text}# pgregent: checksum {zlib.crc32(text.encode(errors='replace')):08x}\n"


def is_edited(file: Path) -> bool:
    """Whether somebody has changed the file that an agent wrote. That cannot be told if an older
    release wrote it without a checksum. Raises OSError."""
    text = file.read_text("utf-8", "surrogateescape")
    if CHECKSUM.search(text):
        return text != with_checksum(CHECKSUM.sub("", text))
    # The files of Patroni and of `pgregent release` include the base file.
    is_generated = not text or text.startswith(HEADER) or "\ninclude '" in text
    return file.name == POSTGRESQL_CONF and not is_generated


def how_to_keep(file: Path) -> str:
    return (
        f"to keep such a change, put it under postgresql.{_KEYS.get(file.name, 'parameters')}, "
        "with `pgregent edit-config` or in the member's file"
    )


def save_and_log(file: Path, state_dir: Path) -> None:
    """If the file has manual edits, save a copy and warn. Call this before it is overwritten. It
    raises no error, which could stop a failover."""
    with suppress(OSError):
        if is_edited(file):
            copy = state_dir / f"{file.name}.edited"
            try:
                write_file(copy, file.read_bytes(), durably=False)
                saved = f"the edited file is saved as {copy}"
            except Refused as refused:
                saved = str(refused)
            log.warning("overwriting manual changes to %s (%s); %s", file, saved, how_to_keep(file))
