"""Takes a plain server's configuration files out of use, and puts them back.

Debian's programs know a cluster only by its postgresql.conf in /etc/postgresql. Once that file has
another name, no unit starts the server, and `apt purge` does not delete its data.

Root changes the files as the server's user. Each function can be repeated, and raises Refused.
"""

import itertools
import re
from dataclasses import dataclass
from pathlib import Path

from pgregent.common.utilities.atomic_files import (
    file_errors,
    file_mode,
    fsync_dir,
    remove_file,
    write_file,
)
from pgregent.common.utilities.root_safety import acting_as
from pgregent.core.codec import decode, encode
from pgregent.postgres.conf.auto_conf import strip_auto_conf
from pgregent.postgres.datadir import debian_clusters
from pgregent.postgres.formats.conf_format import AUTO_CONF, BASE_CONF
from pgregent.postgres.instance import Directories

SUFFIX = ".before-pgregent"
BASE_HEADER = "# The settings of the original server that are secrets, or name a host's files.\n"
_RECORD = "plain-server.json"
_START_CONF = "start.conf"
_MANUAL = "# pgregent's agent starts this server.\nmanual\n"


@dataclass(frozen=True, slots=True, kw_only=True)
class Handover:
    """The changes to the server's files. They are saved first, because an interrupted conversion
    could no longer read the server's settings from those files."""

    config_file: str
    stays_in_use: bool
    """True if the member's config_dir or custom_conf names that file."""
    base: str
    """The text of postgresql.base.conf."""
    moved: tuple[str, ...]
    """The parameters that ALTER SYSTEM must no longer set."""

    @property
    def debian_unit(self) -> str:
        """The unit of the Debian cluster; empty if the server is none."""
        folder = Path(self.config_file).parent
        is_debians = folder.parent.parent == debian_clusters.ROOT
        return f"postgresql@{folder.parent.name}-{folder.name}" if is_debians else ""


def save(handover: Handover, server: Directories) -> None:
    """Record the changes, and give numbers to the originals that an earlier conversion has kept."""
    config_file = Path(handover.config_file)
    files = (config_file, config_file.with_name(_START_CONF), server.data_dir / AUTO_CONF)
    bases = (folder / BASE_CONF for folder in _base_folders(handover, server))
    with acting_as(server.owner), file_errors("could not rename", name_file=True):
        for kept in map(original, (*files, *bases)):
            numbered = (Path(f"{kept}.{number}") for number in itertools.count(1))
            _rename(kept, next(file for file in numbered if not file.exists()))
    write_file(server.state_dir / _RECORD, encode(handover))


def load(state_dir: Path) -> Handover | None:
    """Return what `save` has written on this host, if anything."""
    file = state_dir / _RECORD
    with file_errors(f"could not read {file}"):
        return decode(Handover, file.read_bytes(), str(file)) if file.exists() else None


def has_variables(config_file: Path) -> bool:
    """Whether Debian's file `environment` gives the server a variable."""
    file = config_file.with_name("environment")
    with file_errors(f"could not read {file}"):
        return file.is_file() and bool(re.search(r"(?m)^\s*\w", file.read_text(errors="replace")))


def set_aside(handover: Handover, server: Directories) -> None:
    config_file = Path(handover.config_file)
    with acting_as(server.owner), file_errors("could not change", name_file=True):
        for folder in _base_folders(handover, server):
            _replace(folder / BASE_CONF, handover.base, file_mode(server.data_dir))
        if (auto := server.data_dir / AUTO_CONF).exists():
            _keep_copy(auto)
            strip_auto_conf(server.data_dir, also=handover.moved)
        if not handover.stays_in_use:
            _rename(config_file, original(config_file))
        elif handover.debian_unit:
            _replace(config_file.with_name(_START_CONF), _MANUAL, 0o644)


def put_back(handover: Handover, server: Directories) -> None:
    """Undo `set_aside` for a server that no agent has started."""
    config_file = Path(handover.config_file)
    with acting_as(server.owner), file_errors("could not change", name_file=True):
        for base in (folder / BASE_CONF for folder in _base_folders(handover, server)):
            if base.exists() and base.read_bytes().startswith(BASE_HEADER.encode()):
                remove_file(base)
            _rename(original(base), base)
        for file in (server.data_dir / AUTO_CONF, config_file):
            _rename(original(file), file)
    allow_start(handover, server)


def allow_start(handover: Handover, server: Directories) -> None:
    """Let Debian start the server at boot again, if it did before."""
    file = Path(handover.config_file).with_name(_START_CONF)
    with acting_as(server.owner), file_errors(f"could not change {file}"):
        _rename(original(file), file)


def original(file: Path) -> Path:
    """Return where a file is kept as it was before the conversion."""
    return file.with_name(file.name + SUFFIX)


def _base_folders(handover: Handover, server: Directories) -> set[Path]:
    """Return the folders that get the base file. Clones take it from the data directory. Where the
    server's own file stays in use, the agent makes that the base file."""
    return {server.data_dir} if handover.stays_in_use else {server.data_dir, server.conf_dir}


def _replace(file: Path, text: str, mode: int) -> None:
    if file.exists() and file.read_text("utf-8", "surrogateescape") != text:
        _keep_copy(file)
    write_file(file, text, mode=mode)


def _keep_copy(file: Path) -> None:
    if not original(file).exists():
        write_file(original(file), file.read_bytes(), mode=file.stat().st_mode & 0o777)


def _rename(source: Path, target: Path) -> None:
    if source.exists():
        source.replace(target)
        fsync_dir(target.parent)
