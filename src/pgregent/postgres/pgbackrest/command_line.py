"""Finds pgBackRest and its options in one of the member's commands, such as archive_command."""

import re
import shlex
from collections.abc import Sequence
from itertools import pairwise
from pathlib import Path

SHARED_OPTIONS = ("stanza", "config", r"repo\d*-", "log-path", "log-level-file")
"""The beginnings of the options that all commands accept."""
_COMMANDS = ("archive-push", "archive-get", "restore")


def call_in(command: str) -> list[str] | None:
    """Return the program and the shared options of a plain call of pgBackRest, else None."""
    if (words := split_call(command)) is None:
        return None
    program, arguments = words
    return [*program, *options(arguments, SHARED_OPTIONS)]


def split_call(command: str) -> tuple[list[str], list[str]] | None:
    """Split a plain call of pgBackRest: the words up to the program, and its arguments."""
    try:
        return None if re.search(r"[;&|`$<>(]", command) else split_words(shlex.split(command))
    except ValueError:
        return None


def split_words(words: Sequence[str]) -> tuple[list[str], list[str]] | None:
    """Like `split_call`, for a command that no shell runs."""
    at = next((n for n, word in enumerate(words) if Path(word).name == "pgbackrest"), None)
    return None if at is None else ([*words[: at + 1]], [*words[at + 1 :]])


def is_restore(command: Sequence[str]) -> bool:
    """Whether `command` is a plain call of `pgbackrest restore`."""
    words = split_words(command)
    return words is not None and "restore" in words[1]


def without(words: Sequence[str], names: str) -> list[str]:
    """Remove the options whose names match the pattern `names`, in all their forms. They must take
    a value."""
    option = re.compile(f"--(reset-)?({names})(=.*)?")
    with_next = re.compile(f"--({names})")
    pairs = pairwise(("", *words))
    return [w for before, w in pairs if not option.fullmatch(w) and not with_next.fullmatch(before)]


def options(arguments: Sequence[str], beginnings: Sequence[str]) -> list[str]:
    """Return the options that have one of these `beginnings`, each as one word with its value."""
    wanted = re.compile(f"--(no-)?({'|'.join(beginnings)})")
    found: list[str] = []
    for word, following in pairwise([*arguments, "--"]):
        if wanted.match(word):
            is_complete = "=" in word or word.startswith("--no-")
            is_placeholder = "%p" in following or "%f" in following
            is_boolean = following.startswith("--") or following in _COMMANDS or is_placeholder
            found.append(word if is_complete or is_boolean else f"{word}={following}")
    return found
