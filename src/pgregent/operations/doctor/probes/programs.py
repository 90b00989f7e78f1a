"""Finds the programs that a member needs only in another role, or after a failure, and lacks."""

import os
import re
import shlex
import shutil
from collections.abc import Iterator, Mapping, Sequence

from pgregent.member.server.server_config import ServerConfig
from pgregent.postgres.programs.environment import working_directory
from pgregent.postgres.programs.installation import REQUIRED

_PROGRAM = re.compile(r"[\w./+-]+")
_SEPARATORS = frozenset({"&&", "||", "|", ";"})
_OF_THE_SHELL = re.compile(
    r"\w+=.*|\.|alias|case|cd|command|eval|exec|exit|export|for|hash|if|read|readonly|set|shift"
    r"|source|trap|type|ulimit|umask|unset|until|wait|while|[({].*"
)
"""Words after which only a shell could tell what runs, or where it is looked for."""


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
            for m in config.replica_methods
            if m.command
        ),
    ]
    return {
        program: setting
        for program, setting, directory in needed
        if not shutil.which(os.path.join(directory, program) if "/" in program else program)
    }


def programs_in(command: str) -> Iterator[str]:
    """Yield the programs that a shell command evidently runs. Arguments may be secret."""
    words = shlex.shlex(command, punctuation_chars=True)
    words.whitespace_split = True
    is_first = True
    try:
        for word in words:
            if "\\" in word or "`" in word or word.endswith("$") or word.count("'") % 2:
                return
            if word.count('"') % 2 or (is_first and _OF_THE_SHELL.fullmatch(word)):
                return
            if is_first and _PROGRAM.fullmatch(word) and not word.isdigit():
                yield word
            is_first = word in _SEPARATORS
    except ValueError:
        return
