"""Checks a member's settings for restored data of another major version."""

from pgregent.core.errors import Refused
from pgregent.member.server.conf import awaited_files
from pgregent.member.server.datadir import matching_programs
from pgregent.member.server.server_config import ServerConfig
from pgregent.postgres.formats.conf_format import BASE_CONF


async def check(config: ServerConfig, major: int) -> None:
    """Raise Refused unless the member has this version, and it accepts the configuration files that
    a restore keeps. Those in the data directory are replaced by the backup's."""
    matching = await matching_programs.config_for(config, major, "the restored data")
    kept = config.custom_conf_path or (config.config_dir and config.config_dir / BASE_CONF)
    if kept and (error := await awaited_files.find_start_error(matching)):
        raise Refused(
            f"PostgreSQL {major} would not start: {error}; correct {kept} or the parameters",
            "would_not_start",
        )
