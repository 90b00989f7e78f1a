"""Keeps the passwords that the roles are known to have: for an agent that starts with a newer
configuration, and for PgBouncer, which can try only one."""

import os
from dataclasses import replace
from pathlib import Path

from pgregent.common.ports.postgres import AUTH_FILE_MARK
from pgregent.common.utilities import state_files
from pgregent.common.utilities.atomic_files import file_errors
from pgregent.member.server.server_config import ServerConfig
from pgregent.postgres.connections.sql import Credentials
from pgregent.postgres.instance import Directories

_FILE = "passwords.json"


def save(config: ServerConfig) -> None:
    """Save the roles' known passwords, and update PgBouncer's auth file. Raises Refused."""
    passwords = {role.user: role.old_password for role in config.roles}
    if passwords != _read(config):
        state_files.save(config.state_dir / _FILE, passwords)
    if config.pgbouncer_auth_file is not None:
        _update_auth_file(config.pgbouncer_auth_file, config.superuser)


def with_saved_passwords(config: ServerConfig) -> ServerConfig:
    """Return `config` as if its passwords had replaced the saved ones by a reload."""
    saved = _read(config)
    for role in config.roles:
        if saved.get(role.user):
            before = replace(role, password=saved[role.user])
            config = config.with_role(before.renewed(role))
    return config


def _read(dirs: Directories) -> dict[str, str]:
    return state_files.load(dirs.state_dir / _FILE, dict[str, str]) or {}


def _update_auth_file(path: Path, role: Credentials) -> None:
    """Replace or add the role's line; in place, because the directory may belong to root. The
    PgBouncer watcher then has it reloaded."""
    user, password = (text.replace('"', '""').encode() for text in (role.user, role.old_password))
    name = b'"%s"' % user
    own = b'%s "%s" %s\n' % (name, password, AUTH_FILE_MARK)
    with (
        file_errors(f"pgregent.pgbouncer_auth_file: could not write {path}"),
        open(os.open(path, os.O_RDWR | os.O_NOFOLLOW), "r+b") as file,
    ):
        before = file.read()
        lines = [line for line in before.splitlines() if line.split()[:1] != [name]]
        if (after := b"\n".join([*lines, own])) != before:
            file.seek(0)
            file.write(after)
            file.truncate()
            os.fsync(file.fileno())
