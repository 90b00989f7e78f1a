"""Checks that PostgreSQL's logging collector can write its log files."""

from pgregent.common.utilities.booleans import is_off
from pgregent.member.server.server_config import ServerConfig
from pgregent.postgres.conf.setting_lines import parse_settings
from pgregent.postgres.formats import conf_format
from pgregent.postgres.programs.environment import may_write


def collector_problem(config: ServerConfig) -> str:
    """Return why the configured logging collector must stay off; empty if it can run. PostgreSQL
    does not start if it can neither write to log_directory nor create it."""
    values = {**parse_settings(_read_base(config)), **config.parameters}
    if is_off(values.get("logging_collector", "off")):
        return ""
    directory = config.data_dir / values.get("log_directory", "log")
    try:
        needed = directory if directory.exists() else directory.parent
        if needed == config.data_dir or may_write(needed, config.owner):
            return ""
    except OSError:
        pass
    return (
        f"postgresql.parameters.log_directory: PostgreSQL cannot write to {directory}, so it logs "
        f"to {config.log_file}: create the directory for PostgreSQL's user, and restart PostgreSQL"
    )


def _read_base(config: ServerConfig) -> str:
    """Return the text of the file that postgresql.conf includes before the parameters."""
    try:
        content = config.custom_conf or (config.conf_dir / conf_format.BASE_CONF).read_bytes()
    except OSError:
        return ""
    return content.decode("utf-8", "surrogateescape")
