"""Reads a parameter from the operator's file that postgresql.conf includes."""

from functools import lru_cache
from pathlib import Path

from pgregent.common.utilities.atomic_files import Owner
from pgregent.common.utilities.capture import capture
from pgregent.core.errors import Refused, Unavailable
from pgregent.postgres.instance import Instance

_PARSER_TIMEOUT_S = 5.0


def read(instance: Instance, base: Path, name: str) -> str:
    """Return the parameter as compiled in or as set in the file `base`. It is empty if the file is
    missing, or if PostgreSQL's parser rejects it."""
    try:
        mtime = base.stat().st_mtime_ns
        return _ask_parser(instance.bin_dir, instance.data_dir, instance.owner, (base, mtime), name)
    except OSError, Refused, Unavailable:
        return ""


@lru_cache(maxsize=8)
def _ask_parser(
    bin_dir: Path, data_dir: Path, owner: Owner | None, version: tuple[Path, int], name: str
) -> str:
    base, _mtime = version
    paths = ("-D", str(data_dir.absolute()), f"--config-file={base.absolute()}")
    done = capture(bin_dir / "postgres", "-C", name, *paths, timeout=_PARSER_TIMEOUT_S, owner=owner)
    return done.stdout.splitlines()[-1] if done.returncode == 0 and done.stdout else ""
