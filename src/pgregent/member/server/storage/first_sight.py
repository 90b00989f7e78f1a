"""What can be told about a tablespace that the agent has no record of, as after an upgrade from a
release without markers. All functions block."""

import gzip
import re
import sys
import zlib
from contextlib import suppress
from pathlib import Path

from pgregent.common.utilities.capture import capture
from pgregent.common.utilities.failure_log import warn_once
from pgregent.core.errors import Refused, Unavailable
from pgregent.postgres.instance import Instance

MAX_LOG_BYTES = 2 << 30
"""How much of the server's logs is searched, beginning with the newest file."""
_CHUNK = 1 << 20
_OVERLAP = 64
_TABLESPACE_CATALOG = "global/1213"
_SETTINGS_CATALOG = "global/2964"
"""The files of pg_tablespace and pg_db_role_setting, unless VACUUM FULL has rewritten them."""


def missed_at_earlier_starts(instance: Instance) -> frozenset[str]:
    """Return the paths, such as pg_tblspc/16384, of the tablespaces that were missing at a start.
    PostgreSQL logs that it cannot open their directories, with the same path in every language."""
    pattern = re.compile(rb"(pg_tblspc/\d+)/PG_%d_\d+[^\d/]" % instance.major)
    found: set[bytes] = set()
    budget = MAX_LOG_BYTES
    for path in sorted(instance.log_file.parent.glob(f"{instance.log_file.name}*")):
        try:
            with gzip.open(path) if path.suffix == ".gz" else path.open("rb") as file:
                previous = b""
                while budget > 0 and (chunk := file.read(_CHUNK)):
                    found.update(pattern.findall(previous + chunk))
                    previous = chunk[-_OVERLAP:]
                    budget -= len(chunk)
        except (OSError, EOFError, zlib.error) as error:
            warn_once(f"could not search {path} for starts without a tablespace: {error}")
    return frozenset(key.decode() for key in found)


def is_for_temporary_files(instance: Instance, oid: int) -> bool:
    """True if temp_tablespaces names this tablespace, for the server, a database or a role. The
    server cannot be asked, because this decides whether it may start."""
    with suppress(OSError, Refused, Unavailable):
        catalog = (instance.data_dir / _TABLESPACE_CATALOG).read_bytes()
        # A row begins with the OID and the name.
        rows = (
            oid.to_bytes(4, sys.byteorder) + name + b"\0" for name in _temporary_names(instance)
        )
        return any(row in catalog for row in rows)
    return False


def _temporary_names(instance: Instance) -> set[bytes]:
    arguments = ("-C", "temp_tablespaces", *instance.path_arguments)
    shown = capture(instance.bin_dir / "postgres", *arguments, timeout=10.0, owner=instance.owner)
    values = [shown.stdout.encode(), *_values_of_roles(instance.data_dir / _SETTINGS_CATALOG)]
    names = (name.strip() for value in values for name in value.split(b","))
    return {name.strip(b'"') if name.startswith(b'"') else name.lower() for name in names if name}


def _values_of_roles(catalog: Path) -> list[bytes]:
    with suppress(FileNotFoundError):
        content = catalog.read_bytes()
        # The four bytes before an array's element hold its length, including themselves.
        settings = re.finditer(rb"(....)temp_tablespaces=", content, re.DOTALL)
        ends = ((m.end(), m.start() + _varlena_length(m[1])) for m in settings)
        return [content[start:end] for start, end in ends]
    return []


def _varlena_length(header: bytes) -> int:
    value = int.from_bytes(header, sys.byteorder)
    return value >> 2 if sys.byteorder == "little" else value
