"""Writes pg_hba.conf, pg_ident.conf and pg_hosts.conf. If the configuration has no lines for a
file, the operator manages it: it is generated for a new cluster only, and never regenerated.

A marked block of records at the top of pg_hba.conf closes a server to clients. So one rename closes
or opens the file, any later reader can open it (the next agent, a clone, a rewound member), and
edits below the block survive.
"""

import itertools
import logging
import os
import re
import stat
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path

from pgregent.common.adapters.dns import is_address
from pgregent.common.utilities.atomic_files import (
    Owner,
    file_errors,
    file_mode,
    fsync_dir,
    temporary_path,
    write_file,
)
from pgregent.member.server.conf import first_hba, hosts_file, manual_edits
from pgregent.member.server.server_config import ServerConfig
from pgregent.postgres.conf import agent_files, hba, hba_closing, hba_logins
from pgregent.postgres.formats import conf_format
from pgregent.postgres.formats.conf_format import HBA_CONF, HEADER, HOSTS_CONF, IDENT_CONF
from pgregent.postgres.instance import Directories, Instance

log = logging.getLogger("pgregent")

# Existing files contain these markers: do not reword them.
_BEGIN = "# pgregent: closed to clients until this primary serves. Edit only behind this block.\n"
_LINK = "# pgregent: this file is a link to "
_END = "# pgregent: end of the block.\n"
_BLOCK = re.compile(
    rf"^{re.escape(_BEGIN)}(?:{re.escape(_LINK)}([^\n]*)\n)?.*?^{re.escape(_END)}",
    re.DOTALL | re.MULTILINE,
)
LEGACY_HBA = tuple(f"{line} scram-sha-256" for line in ("local all all", *first_hba.OTHER_HOSTS))
"""What 0.1.0 wrote when it opened a server to clients."""


def write_hba(config: ServerConfig, *, open_to_clients: bool) -> None:
    """Open or close pg_hba.conf to clients, and write any configured lines. Raises Refused."""
    file = config.conf_dir / HBA_CONF
    if config.access.pg_hba:
        block = "" if open_to_clients else _closing_block(config, config.access.pg_hba, "")
        text = agent_files.records_conf(config.access.pg_hba).replace(HEADER, HEADER + block, 1)
        _back_up_operator_file(config, file)
        text = manual_edits.with_checksum(text)
        write_file(file, text, config.owner, durably=False, mode=file_mode(config.data_dir))
        return
    with file_errors(f"could not read or write {file}"):
        _update_operator_hba(config, file, open_to_clients)


def _back_up_operator_file(config: ServerConfig, file: Path) -> None:
    """Back up a file that has records and that no agent wrote, as *.base.conf, *.base.2.conf and so
    on, or an agent's file that was edited. Raises Refused."""
    with file_errors("could not read", name_file=True):
        if not file.exists() or conf_format.is_written_by_agent(file):
            manual_edits.save_and_log(file, config.state_dir)
            return
        text = _without_block(config, _read(file))
        if not hba.has_records(text):
            return
        suffixes = (f".base.{n}.conf" if n > 1 else ".base.conf" for n in itertools.count(1))
        names = map(file.with_suffix, suffixes)
        backup = next(path for path in names if not path.exists() or _read(path) == text)
    _write(config, backup, text)
    log.warning(
        "replacing %s with the configured lines; the old file is %s; %s",
        file,
        backup.name,
        manual_edits.how_to_keep(file),
    )


def _update_operator_hba(config: ServerConfig, file: Path, open_to_clients: bool) -> None:
    if not file.exists():
        _write(config, file, _default_hba(config))
    current = _read(file)
    link = _link_target(file, current)
    text = _without_block(config, _read(file.parent / link) if link else current)
    _copy_for_clones(config, file, text, linked=bool(link))
    if link and open_to_clients:
        if not file.is_symlink():
            temporary = temporary_path(file)
            temporary.unlink(missing_ok=True)
            temporary.symlink_to(link)
            temporary.replace(file)
            fsync_dir(file.parent)
        return
    if not open_to_clients:
        text = _closing_block(config, hba.split_lines(text), link) + text
    if text != current:
        _replace(file, text)


def _closing_block(config: ServerConfig, lines: Sequence[str], link: str) -> str:
    records = hba_closing.closing_records(
        lines, _roles(config), major=config.major, folder=config.conf_dir
    )
    return _BEGIN + (f"{_LINK}{link}\n" if link else "") + _text(records) + _END


def _roles(config: ServerConfig) -> tuple[str, str]:
    return config.superuser.user, config.rewind_role.user


def without_closing_block(text: str) -> str:
    return _BLOCK.sub("", text)


def _without_block(config: ServerConfig, text: str) -> str:
    """Return the text without the closing block and without pgregent's header and checksum."""
    own = manual_edits.CHECKSUM.sub("", without_closing_block(text))
    if own.startswith(HEADER) and hba_closing.is_legacy_closed_file(
        hba.split_lines(own), _roles(config)
    ):
        return _text(config.bootstrap.added_hba or LEGACY_HBA)
    return own.removeprefix(HEADER)


def read_lines(config: ServerConfig, name: str) -> list[str]:
    """Return the lines of pg_hba.conf or pg_ident.conf, without those that close the server to
    clients. A missing file has none. Raises OSError."""
    file = config.conf_dir / name
    return hba.split_lines(_without_block(config, _read(file))) if file.exists() else []


def _link_target(file: Path, text: str) -> str:
    """Return the target of the symbolic link that the file is, or was before it was closed; empty
    if there is none on this host. The target is never written: it may be shared or read-only."""
    if file.is_symlink():
        return os.readlink(file)
    link = block[1] if (block := _BLOCK.search(text)) else None
    return link if link and (file.parent / link).exists() else ""


def _default_hba(config: ServerConfig) -> str:
    """Return the content for a missing pg_hba.conf: a new config_dir is empty, and some backups
    omit the file."""
    if (found := _read_copy(config, HBA_CONF)) is not None:
        return _without_block(config, found)
    log.warning("%s is missing: creating it as for a new cluster", config.conf_dir / HBA_CONF)
    # The operator may have removed initdb's `trust` long ago.
    methods = {
        kind: method for kind, method in config.bootstrap.initdb_auth.items() if method != "trust"
    }
    bootstrap = replace(config.bootstrap, initdb_auth=methods)
    return _text(first_hba.lines(replace(config, bootstrap=bootstrap)))


def write_ident(config: ServerConfig) -> None:
    """Write the configured lines, if any, to pg_ident.conf. Raises Refused."""
    file = config.conf_dir / IDENT_CONF
    if config.access.pg_ident:
        _write_records(config, file, config.access.pg_ident)
        return
    with file_errors(f"could not read or write {file}"):
        if not file.exists():
            _write(config, file, _read_copy(config, IDENT_CONF) or "")
        current = _read(file)
        leave_to_operator(file)
        _copy_for_clones(config, file, current, linked=file.is_symlink())


def write_hosts(config: ServerConfig) -> None:
    """Write the configured lines, if they apply, to pg_hosts.conf. Raises Refused."""
    file = config.conf_dir / HOSTS_CONF
    if lines := hosts_file.lines(config, config.major):
        _write_records(config, file, lines)
    elif os.access(file, os.R_OK):
        with file_errors(f"could not read or write {file}"):
            leave_to_operator(file)


def _write_records(config: ServerConfig, file: Path, lines: Sequence[str]) -> None:
    _back_up_operator_file(config, file)
    _write(config, file, manual_edits.with_checksum(agent_files.records_conf(lines)))


def leave_to_operator(file: Path) -> None:
    """Keep the records of a file that an agent wrote, without the marks of that."""
    if (current := _read(file)).startswith(HEADER):
        _replace(file, manual_edits.CHECKSUM.sub("", current.removeprefix(HEADER)))


def write_first_hba(config: ServerConfig, fresh: Path, *, restored: bool = False) -> None:
    """Write the first pg_hba.conf of a new cluster, whose data directory is still at `fresh`. As in
    Patroni, a backup's file is kept, with bootstrap.pg_hba appended. Raises Refused."""
    file = fresh / HBA_CONF
    restored = restored or config.bootstrap.restoration is not None
    if config.access.pg_hba:
        if not restored:
            _write(config, file, agent_files.records_conf(config.access.pg_hba), fresh)
        return
    with file_errors("could not read or write", name_file=True):
        if not restored or not file.exists():
            _write(config, file, _text(first_hba.lines(config)), fresh)
        elif accepts_agent(config, _without_block(config, _read(file))):
            _append(config, file)
        else:
            backup = file.rename(file.with_suffix(".base.conf"))
            log.warning(
                "the backup's %s would reject the agent: renamed it to %s", HBA_CONF, backup.name
            )
            _write(config, file, _text(first_hba.lines(config)), fresh)


def append_bootstrap_hba(config: ServerConfig) -> None:
    """Append bootstrap.pg_hba to the file in config_dir, if this member's server has never started.
    Raises Refused."""
    if config.access.pg_hba or config.config_dir is None:
        return
    with file_errors("could not read or write", name_file=True):
        has_run = (config.config_dir / conf_format.BASE_CONF).exists()
        if not has_run and (file := config.config_dir / HBA_CONF).exists():
            _append(config, file)


def accepts_agent(instance: Instance, text: str) -> bool:
    """False if a pg_hba.conf with this text is certain to reject the member's own agent."""
    host = "127.0.0.1" if instance.tcp_host == "localhost" else instance.tcp_host
    address = "" if instance.use_unix_socket else host if is_address(host) else None
    superuser = instance.superuser
    login = hba_logins.Login(
        user=superuser.user, database="postgres", address=address, has_password=superuser.has_secret
    )
    return hba_logins.may_log_in(hba.split_lines(text), login)


def _append(config: ServerConfig, file: Path) -> None:
    """Add the lines of bootstrap.pg_hba that the file lacks."""
    text = _without_block(config, _read(file))
    present = set(hba.split_lines(text))
    added = [line for line in config.bootstrap.added_hba if line not in present]
    if added and not file.is_symlink():
        _replace(file, text.removesuffix("\n") + "\n" + _text(added))


def _copy_for_clones(dirs: Directories, file: Path, text: str, *, linked: bool) -> None:
    """Keep a copy in the data directory of a file that pg_basebackup would skip: one in config_dir,
    or a symbolic link."""
    copy = _copy_path(dirs, file.name)
    if dirs.config_dir is None and not linked:
        copy.unlink(missing_ok=True)
    elif not copy.exists() or _read(copy) != text:
        _write(dirs, copy, text)


def _copy_path(dirs: Directories, name: str) -> Path:
    return (dirs.data_dir / name).with_suffix(".copy.conf")


def _read_copy(dirs: Directories, name: str) -> str | None:
    """Return the data directory's copy of a missing file, if it has one."""
    files = (_copy_path(dirs, name), dirs.data_dir / name)
    return next((_read(file) for file in files if file.exists()), None)


def _text(lines: Sequence[str]) -> str:
    return "".join(f"{line}\n" for line in lines)


def _read(file: Path) -> str:
    return file.read_bytes().decode("utf-8", "surrogateescape")


def _write(dirs: Directories, file: Path, text: str, data_dir: Path | None = None) -> None:
    write_file(file, text, dirs.owner, mode=file_mode(data_dir or dirs.data_dir))


def _replace(file: Path, text: str) -> None:
    """Replace the operator's file atomically and durably, keeping its mode and owner."""
    status = file.stat()
    owner = Owner(uid=status.st_uid, gid=status.st_gid) if os.geteuid() == 0 else None
    write_file(file, text, owner, mode=stat.S_IMODE(status.st_mode))
