"""Reads the shell commands in PostgreSQL's parameters, such as archive_command."""

import re
import shlex
from collections.abc import Iterator

_PROGRAM = re.compile(r"[\w./+-]+")
_SEPARATORS = frozenset({"&&", "||", "|", ";"})
_OF_THE_SHELL = re.compile(
    r"\w+=.*|\.|alias|case|cd|command|eval|exec|exit|export|for|hash|if|read|readonly|set|shift"
    r"|source|trap|type|ulimit|umask|unset|until|wait|while|[({].*"
)
"""Words after which only a shell could tell what runs, or where it is looked for."""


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
