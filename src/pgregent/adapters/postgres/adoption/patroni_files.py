"""Backs up the configuration files that Patroni wrote, and restores them."""

from pathlib import Path

from pgregent.adapters.postgres import conf_format
from pgregent.adapters.postgres.atomic_files import refusing, remove_file, write_file
from pgregent.adapters.postgres.conf import access_files
from pgregent.adapters.postgres.server_config import ServerConfig
from pgregent.adapters.postgres.wal.timelines import remove_late_stubs

KEPT = "patroni"
"""The subdirectory of the state directory that holds the backups."""
ACCESS = (conf_format.HBA_CONF, conf_format.IDENT_CONF)
RECORDED = "# Written when pgregent gave this data directory back to Patroni.\n"


def keep(config: ServerConfig) -> Path:
    """Back up, once, each file that pgregent will overwrite. Return the backup directory. Raises
    Refused."""
    to = config.state_dir / KEPT
    with refusing("could not create", to):
        to.mkdir(mode=0o700, exist_ok=True)
    found = [config.conf_dir / name for name in (conf_format.POSTGRESQL_CONF, *ACCESS)]
    for file in (*found, config.data_dir / conf_format.AUTO_CONF):
        copy = to / file.name
        if copy.exists() or not file.exists():
            continue
        with refusing("could not read", file):
            content = file.read_bytes()
        if not _is_ours(content):
            write_file(copy, content)
    return to


def records(file: Path) -> list[str]:
    """Return the lines of a pg_hba.conf or pg_ident.conf, without comments. Raises Refused."""
    with refusing("could not read", file):
        text = file.read_text("utf-8", "replace") if file.exists() else ""
    lines = (line.strip() for line in text.splitlines())
    return [line for line in lines if line and not line.startswith("#")]


def give_back(config: ServerConfig, custom_conf: Path | None) -> None:
    """Replace pgregent's configuration files, so that Patroni or pg_ctl can start the server. Does
    nothing unless `is_managed`; if so, the server must be stopped.

    Patroni writes postgresql.conf at every start. If the configuration has lines for pg_hba.conf or
    pg_ident.conf, the file is restored from its backup or, if pgregent created the data directory,
    gets those lines. Raises Refused.
    """
    if not in_force(config):
        return
    kept, folder, owner = config.state_dir / KEPT, config.conf_dir, config.owner
    if not config.pg_hba:
        access_files.write_hba(config, open_to_clients=True)
    lines = {conf_format.HBA_CONF: config.pg_hba, conf_format.IDENT_CONF: config.pg_ident}
    for name in ACCESS:
        if not lines[name] or not _ours_is_at(folder / name):
            continue
        copy = kept / name
        own = RECORDED + conf_format.lines_conf(lines[name]).removeprefix(conf_format.HEADER)
        content = copy.read_bytes() if copy.exists() else own
        write_file(folder / name, content, owner)
    # A standby does not start with a stub history file above its newest real timeline.
    remove_late_stubs(config.data_dir)
    include = custom_conf if custom_conf is not None else conf_format.BASE_CONF
    text = f"{RECORDED}include {conf_format.conf_value(str(include))}\n"
    write_file(config.conf_file, text, owner)
    for name in (conf_format.ROLE_CONF, conf_format.CUSTOM_CONF):
        remove_file(folder / name)


def in_force(config: ServerConfig) -> bool:
    """True if pgregent wrote the server's configuration files. Raises Refused."""
    return _ours_is_at(config.conf_file)


def _ours_is_at(file: Path) -> bool:
    with refusing("could not read", file):
        return file.exists() and _is_ours(file.read_bytes())


def _is_ours(content: bytes) -> bool:
    return content.startswith(conf_format.HEADER.encode())
