"""Keeps pgBackRest's asynchronous archiving from reporting a false success.

With archive-async, archive_command starts a process that pushes every .ready file, and leaves a
file NAME.ok in the spool for each. archive_command then succeeds if it finds that file, without
looking at the WAL or the repository. So these files must not outlive the WAL that they describe.

The process outlives the command. The guard ends one that the server has started, with the server.
"""

import contextlib
import shutil
from pathlib import Path

from pgregent.common.utilities.atomic_files import Owner, file_errors, make_dir


def synchronous_environment(archive_command: str) -> dict[str, str]:
    """Return the variables for the agent's own calls. Nobody would end their process, which could
    go on to read WAL that has diverged or is being rewound.

    The variable overrides pgBackRest's files, but not its arguments. With it, pgBackRest would
    reject the argument --spool-path, which a script may pass too."""
    is_plain = "archive-push" in archive_command and "--spool-path" not in archive_command
    return {"PGBACKREST_ARCHIVE_ASYNC": "n"} if is_plain else {}


def directory(data_dir: Path) -> Path:
    """Return the spool-path that `init` and the Helm chart write. It is in the state directory."""
    return data_dir.with_name(f"{data_dir.name}.pgregent") / "spool"


def clear(data_dir: Path, owner: Owner | None) -> None:
    """Empty the spool of a stopped server: its data may be another cluster's by now, with the same
    names for other WAL. Blocks. Raises Refused."""
    spool = directory(data_dir)
    with file_errors(f"could not empty pgBackRest's spool {spool}"):
        if (spool / "archive").exists():
            shutil.rmtree(spool / "archive")
    if owner is not None:
        # pgBackRest cannot create it in root's directory. A full disk must not prevent the start.
        with contextlib.suppress(OSError):
            make_dir(spool, owner)
