"""Locates pg_hosts.conf, in which PostgreSQL 19 finds a certificate for each host name (SNI).

As in Patroni, the configured lines are written only to the file of that name in config_dir, never
to another one that the parameter hosts_file names. PostgreSQL itself looks in the data directory.
"""

import os
from pathlib import Path

from pgregent.common.utilities.postgresql_versions import Since
from pgregent.member.server.server_config import ServerConfig
from pgregent.postgres.conf.hba import has_records
from pgregent.postgres.formats.conf_format import HOSTS_CONF
from pgregent.postgres.instance import Directories, Instance

PARAMETER = "hosts_file"


def path(instance: Instance) -> Path:
    """Return the file that the configuration names, or else the one in config_dir."""
    return Path(os.path.abspath(instance.conf_dir / instance.parameters.get(PARAMETER, HOSTS_CONF)))


def why_not_written(instance: Instance, major: int) -> str:
    """Return why configured lines have no effect on this version; empty if they have one."""
    if major < Since.HOSTS_FILE:
        return f"only PostgreSQL {Since.HOSTS_FILE} and later read {HOSTS_CONF}"
    if path(instance) != Path(os.path.abspath(instance.conf_dir / HOSTS_CONF)):
        return f"the parameter {PARAMETER} names another file, which the agent does not write"
    return ""


def lines(config: ServerConfig, major: int) -> tuple[str, ...]:
    """Return the lines that the agent writes; none if the operator manages the file."""
    return () if why_not_written(config, major) else config.access.pg_hosts


def parameters(config: ServerConfig) -> dict[str, str]:
    """Return what overrides the base file. PostgreSQL would resolve a relative path against the
    directory in which it was started, and then ask for a restart at each reload."""
    is_set = PARAMETER in config.parameters or lines(config, config.major)
    return {PARAMETER: str(path(config))} if is_set else {}


def defaults(instance: Instance) -> dict[str, str]:
    """Return what applies unless the base file has the parameter."""
    is_used = instance.major >= Since.HOSTS_FILE and _is_in_config_dir(instance)
    return {PARAMETER: str(path(instance))} if is_used else {}


def operators_file(dirs: Directories) -> Path:
    """Return the file that PostgreSQL reads if nothing sets the lines or the parameter."""
    return (dirs.conf_dir if _is_in_config_dir(dirs) else dirs.data_dir) / HOSTS_CONF


def _is_in_config_dir(dirs: Directories) -> bool:
    """Whether a separate config_dir has a file with records, as under Patroni."""
    if dirs.config_dir is None:
        return False
    try:
        return has_records((dirs.config_dir / HOSTS_CONF).read_text("utf-8", "replace"))
    except OSError:
        return os.path.exists(dirs.config_dir / HOSTS_CONF)  # PostgreSQL may be able to read it.
