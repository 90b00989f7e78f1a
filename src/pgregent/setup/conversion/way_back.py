"""Makes a released member's PostgreSQL a plain server, with the cluster's settings and access
rules. Functions raise Refused."""

import shlex
from collections.abc import Collection, Mapping
from pathlib import Path

from pgregent.common.utilities.atomic_files import file_errors, file_mode, remove_file, write_file
from pgregent.common.utilities.root_safety import acting_as
from pgregent.member.server.conf import access_files
from pgregent.member.server.datadir import dynamic_copy
from pgregent.member.server.server_config import COPY_PREFIX, ServerConfig
from pgregent.postgres.conf.setting_lines import (
    Line,
    Value,
    format_include,
    format_settings,
    parse_lines,
)
from pgregent.postgres.datadir import slot_state
from pgregent.postgres.formats import conf_format
from pgregent.postgres.formats.conf_format import HBA_CONF, IDENT_CONF
from pgregent.postgres.instance import Directories, Instance
from pgregent.postgres.queries.archive import ARCHIVE_SLOT
from pgregent.postgres.system.postmaster import PID_FILE_COPY
from pgregent.postgres.wal.timelines import remove_trailing_stubs
from pgregent.setup.adoption import patroni_files
from pgregent.setup.conversion import own_files
from pgregent.setup.conversion.own_files import Handover
from pgregent.setup.hosts import systemd

_HEADER = "# Written by `pgregent release`. This file is yours now.\n"


def undo_conversion(server: Directories) -> bool:
    """Put the files of a converted server back, unless an agent has started it. Return whether
    this is such a server."""
    handover = own_files.load(server.state_dir)
    if handover is None or _has_run(server):
        return False
    own_files.put_back(handover, server)
    _unmask(handover)
    return True


def _has_run(server: Directories) -> bool:
    return patroni_files.is_managed(server) or (server.state_dir / PID_FILE_COPY).exists()


def write_plain_files(server: ServerConfig, members: Collection[str], *, is_primary: bool) -> str:
    """Replace the agent's files, and drop the slots of the agent and the `members`, which would
    keep WAL for ever. Return the command that starts the server. That is empty for a standby, which
    has no upstream any more. A former primary becomes one, so that it cannot accept writes too."""
    handover = own_files.load(server.state_dir)
    signal = server.data_dir / "standby.signal"
    if not is_primary:
        with acting_as(server.owner):
            write_file(signal, "", mode=file_mode(server.data_dir))
    is_standby = signal.exists()
    if patroni_files.is_managed(server):
        access_files.write_hba(server, open_to_clients=True)
        with acting_as(server.owner), file_errors("could not change", name_file=True):
            _drop_slots(server, members)
            _write_files(server)
    if is_standby:
        return ""
    if handover is None or not _can_return_to_debian(handover, server):
        start = (server.bin_dir / "pg_ctl", "-D", server.conf_dir, "-l", server.log_file, "start")
        return f"runuser -u {server.user or 'postgres'} -- {shlex.join(map(str, start))}"
    _return_to_debian(handover, server)
    _unmask(handover)
    return f"systemctl start {handover.debian_unit}"


def _drop_slots(server: ServerConfig, members: Collection[str]) -> None:
    ours = {ARCHIVE_SLOT, *map(server.slot_of, members)} - server.slots.physical_slots
    _, physical = slot_state.slots_at_start(server.data_dir)
    for name in physical:
        if name in ours or name.startswith(COPY_PREFIX):
            slot_state.remove(server, name)


def _write_files(server: Instance) -> None:
    """Write postgresql.conf last, because it shows that the rest is done."""
    mode = file_mode(server.data_dir)
    for name in (HBA_CONF, IDENT_CONF):
        access_files.leave_to_operator(server.conf_dir / name)
    remove_trailing_stubs(server.data_dir)
    remove_file(server.data_dir / dynamic_copy.COPY_FILE)
    lines = parse_lines(server.conf_file.read_text("utf-8", "surrogateescape"))
    text = "".join(line.text for line in lines if _is_kept(line))
    restored: dict[str, Value] = {"restart_after_crash": "on"}
    if archiver := server.parameters.get("archive_command"):
        restored["archive_command"] = archiver  # The agent may have suspended it.
    write_file(server.conf_file, _HEADER + text + format_settings(restored), mode=mode)
    remove_file(server.conf_dir / conf_format.ROLE_CONF)


def _is_kept(line: Line) -> bool:
    """Whether a line of the agent's postgresql.conf also suits a server without an agent."""
    if line.name == "include":
        return line.value != conf_format.ROLE_CONF
    return line.name not in ("", "restart_after_crash", "wal_retrieve_retry_interval")


def _locations(server: Directories) -> Mapping[str, Value]:
    folder = server.conf_dir.resolve()
    return {
        "data_directory": str(server.data_dir.resolve()),
        "hba_file": str(folder / HBA_CONF),
        "ident_file": str(folder / IDENT_CONF),
    }


def _can_return_to_debian(handover: Handover, server: Directories) -> bool:
    """False after a major upgrade, because Debian would run the old version's programs, and if
    Debian's file is the operator's custom_conf, which lacks the cluster's settings."""
    is_custom = handover.stays_in_use and server.config_dir is None
    return handover.debian_unit.startswith(f"postgresql@{server.major}-") and not is_custom


def _return_to_debian(handover: Handover, server: Directories) -> None:
    if not handover.stays_in_use:
        include = format_include(str(server.conf_file.resolve()))
        text = _HEADER + include + format_settings(_locations(server))
        with acting_as(server.owner):
            write_file(Path(handover.config_file), text, mode=0o644)
    own_files.allow_start(handover, server)


def _unmask(handover: Handover) -> None:
    if handover.debian_unit and systemd.has_control():
        systemd.change(handover.debian_unit, "unmask")
