"""Finds the programs that a member needs only in another role, or after a failure, and lacks."""

import os
import shutil
from collections.abc import Mapping, Sequence

from pgregent.member.server.server_config import ServerConfig
from pgregent.postgres.formats.shell_commands import programs_in
from pgregent.postgres.programs.environment import working_directory
from pgregent.postgres.programs.installation import REQUIRED


def missing_programs(
    config: ServerConfig, archive_command: str, scripts: Mapping[str, Sequence[str]]
) -> dict[str, str]:
    """Return each program that cannot be run, with the setting that names it. Blocks."""
    shell = {"archive_command": archive_command, "restore_command": config.restore_command}
    needed = [
        *((str(config.bin_dir / name), "bin_dir", "") for name in sorted(REQUIRED)),
        *((p, key, config.data_dir) for key, text in shell.items() for p in programs_in(text)),
        *((argv[0], key, "") for key, argv in scripts.items() if argv),
        *(
            (m.command[0], f"the replica method {m.name}", working_directory(config.owner))
            for m in config.cloning.replica_methods
            if m.command
        ),
    ]
    return {
        program: setting
        for program, setting, directory in needed
        if not shutil.which(os.path.join(directory, program) if "/" in program else program)
    }
