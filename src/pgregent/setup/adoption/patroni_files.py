"""Backs up the configuration files that Patroni wrote, and restores them."""

from pathlib import Path

from pgregent.common.utilities.atomic_files import file_errors, remove_file, write_file
from pgregent.member.server.conf import access_files
from pgregent.member.server.datadir import dynamic_copy
from pgregent.member.server.server_config import ServerConfig
from pgregent.postgres.conf import agent_files, hba
from pgregent.postgres.conf.setting_lines import format_include
from pgregent.postgres.formats import conf_format
from pgregent.postgres.instance import Directories
from pgregent.postgres.wal.timelines import remove_trailing_stubs

BACKUP_DIR = "patroni"
"""The subdirectory of the state directory that holds the backups."""
ACCESS_FILES = (conf_format.HBA_CONF, conf_format.IDENT_CONF, conf_format.HOSTS_CONF)
RELEASE_HEADER = "# Written when pgregent gave this data directory back to Patroni.\n"


def back_up(dirs: Directories) -> Path:
    """Back up, once, each file that pgregent will overwrite. Return the backup directory. Raises
    Refused."""
    backups = dirs.state_dir / BACKUP_DIR
    with file_errors(f"could not create {backups}"):
        backups.mkdir(mode=0o700, exist_ok=True)
    files = [dirs.conf_dir / name for name in (conf_format.POSTGRESQL_CONF, *ACCESS_FILES)]
    for file in (*files, dirs.data_dir / conf_format.AUTO_CONF):
        copy = backups / file.name
        if copy.exists() or not file.exists():
            continue
        with file_errors(f"could not read {file}"):
            content = file.read_bytes()
        if not content.startswith(conf_format.HEADER.encode()):
            write_file(copy, content)
    return backups


def read_records(file: Path) -> list[str]:
    """Return a line for each record of a pg_hba.conf or pg_ident.conf. Raises Refused."""
    with file_errors(f"could not read {file}"):
        text = file.read_text("utf-8", "replace", newline="") if file.exists() else ""
    lines = hba.join_continuations(hba.split_lines(text))
    return [hba.trim(line) for line in lines if hba.parse_record(line)]


def restore(config: ServerConfig, custom_conf: Path | None) -> None:
    """Replace pgregent's configuration files, so that Patroni or pg_ctl can start the server. Does
    nothing unless `is_managed`; if so, the server must be stopped.

    Patroni writes postgresql.conf at every start. If the configuration has lines for one of
    ACCESS_FILES, the file is restored from its backup or, if pgregent created the data directory,
    gets those lines. Raises Refused.
    """
    if not is_managed(config):
        return
    backups = config.state_dir / BACKUP_DIR
    folder = config.conf_dir
    owner = config.owner
    if not config.access.pg_hba:
        access_files.write_hba(config, open_to_clients=True)
    lines = {
        conf_format.HBA_CONF: config.access.pg_hba,
        conf_format.IDENT_CONF: config.access.pg_ident,
        conf_format.HOSTS_CONF: config.access.pg_hosts,
    }
    for name in ACCESS_FILES:
        if not lines[name] or not _is_written_by_agent(folder / name):
            continue
        copy = backups / name
        records = agent_files.records_conf(lines[name]).removeprefix(conf_format.HEADER)
        content = copy.read_bytes() if copy.exists() else RELEASE_HEADER + records
        write_file(folder / name, content, owner)
    # A standby does not start with a stub history file above its newest real timeline.
    remove_trailing_stubs(config.data_dir)
    include = custom_conf if custom_conf is not None else conf_format.BASE_CONF
    text = RELEASE_HEADER + format_include(str(include))
    write_file(config.conf_file, text, owner)
    for name in (conf_format.ROLE_CONF, conf_format.CUSTOM_CONF):
        remove_file(folder / name)
    remove_file(config.data_dir / dynamic_copy.COPY_FILE)


def is_managed(dirs: Directories) -> bool:
    """True if pgregent wrote the server's configuration files. Raises Refused."""
    return _is_written_by_agent(dirs.conf_file)


def _is_written_by_agent(file: Path) -> bool:
    with file_errors(f"could not read {file}"):
        return file.exists() and conf_format.is_written_by_agent(file)
