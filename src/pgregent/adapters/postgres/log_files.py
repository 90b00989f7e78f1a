"""The log files that PostgreSQL's logging collector writes."""

from pgregent.adapters.postgres.environment import may_write
from pgregent.adapters.postgres.layout import ServerConfig

_OFF = ("off", "false", "no", "0")


def unusable(config: ServerConfig) -> str:
    """Why the logging collector that the parameters ask for has to stay off; empty if it may run.
    PostgreSQL does not start if it can neither write to log_directory nor create it."""
    if config.parameters.get("logging_collector", "off").lower() in _OFF:
        return ""
    directory = config.data_dir / config.parameters.get("log_directory", "log")
    try:
        needed = directory if directory.exists() else directory.parent
        if needed == config.data_dir or may_write(needed, config.owner):
            return ""
    except OSError:
        pass
    return (
        f"postgresql.parameters.log_directory: PostgreSQL cannot write to {directory}, so its log "
        f"is {config.log_file}: create the directory for PostgreSQL's user, and restart PostgreSQL"
    )
