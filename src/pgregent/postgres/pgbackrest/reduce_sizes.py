"""A program that prints how many bytes of data the backups have in pgBackRest's repository.

Its argument is a pipe with outputs of `pgbackrest repo-ls --recurse --output=json`, one on each
line. A listing after the line "backup LABEL" is that of this backup, and any other is that of the
stanza's directory. The program prints these lines, which `listing.py` reads:

    reached LABEL       when the first entry of a backup arrives
    bytes LABEL NUMBER  at the end of a listing, for each of its backups that has a manifest
    gone LABEL          at the end of a single backup's listing, if that has none

A listing that is cut off has no result. The program imports nothing of pgregent, so that it starts
within milliseconds.
"""

import json
import sys
from collections.abc import Iterator
from contextlib import suppress
from io import TextIOBase

_PIECE = 1 << 16
"""How many characters are read at a time. A listing may have a gigabyte."""
_BETWEEN_ENTRIES = '},"'


def _entries(text: str, source: TextIOBase) -> Iterator[tuple[str, dict[str, int]]]:
    """Yield the entries of the listing that begins with `text`. Raises ValueError."""
    while not text.endswith("\n") and (more := source.readline(_PIECE)):
        head, found, tail = text.rpartition(_BETWEEN_ENTRIES)
        if found and (entries := _parse(head + "}}")):
            yield from entries.items()
            text = '{"' + tail
        text += more
    yield from json.loads(text).items()


def _parse(text: str) -> dict[str, dict[str, int]] | None:
    try:
        return json.loads(text)
    except ValueError:
        return None  # The text was cut within a name.


def _reduce(entries: Iterator[tuple[str, dict[str, int]]], only: str) -> None:
    """`only` is the label of a single backup's listing. Raises ValueError."""
    sizes: dict[str, int] = {}
    with_manifest: list[str] = []
    for path, entry in entries:
        label, _, name = (only, "", path) if only else path.partition("/")
        if label not in sizes:
            sizes[label] = 0
            _say(f"reached {label}")
        if "/" in name:
            sizes[label] += entry.get("size", 0)
        elif name == "backup.manifest":
            with_manifest.append(label)
    for label in with_manifest:
        _say(f"bytes {label} {sizes[label]}")
    if only and not with_manifest:
        _say(f"gone {only}")


def _say(line: str) -> None:
    sys.stdout.write(f"{line}\n")
    sys.stdout.flush()


def main(path: str) -> None:
    only = ""
    with open(path, errors="replace") as source:
        # Other lines are pgBackRest's warnings.
        while line := source.readline(_PIECE):
            if line.startswith("backup "):
                only = line.split()[1]
            elif line.startswith("{"):
                with suppress(ValueError):
                    _reduce(_entries(line, source), only)
                only = ""


if __name__ == "__main__":
    try:
        main(sys.argv[1])
    except OSError as error:
        sys.exit(str(error))
