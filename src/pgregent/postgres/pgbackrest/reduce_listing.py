"""A program that prints the names of a WAL archive in a short form, which `listing.py` reads.

Its argument is a directory, or a file with one path on each line. It imports nothing of pgregent,
so that it starts within milliseconds.
"""

import os
import re
import sys
from collections.abc import Iterator

_ARCHIVED = re.compile(
    r"(?:([0-9A-F]{16})00000([0-9A-F]{3})|([0-9A-F]{24}\.partial|[0-9A-F]{8}\.history))"
    r"(?:-[0-9a-f]{40}(?:\.\w+)?)?"
)
"""pgBackRest appends a checksum, and the extension of the compression."""


def _names(path: str) -> Iterator[str]:
    if os.path.isdir(path):
        with os.scandir(path) as entries:
            yield from (entry.name for entry in entries)
    else:
        with open(path, errors="replace") as lines:
            yield from (line.strip().rpartition("/")[2] for line in lines)


def main(path: str) -> None:
    directories: dict[str, int] = {}
    for match in filter(None, map(_ARCHIVED.fullmatch, _names(path))):
        directory, number, other = match.groups()
        if other:
            sys.stdout.write(f"file {other}\n")
        else:
            directories[directory] = directories.get(directory, 0) | 1 << int(number, 16)
    for directory, bits in directories.items():
        sys.stdout.write(f"directory {directory} {bits:x}\n")


if __name__ == "__main__":
    try:
        main(sys.argv[1])
    except OSError as error:
        sys.exit(error.strerror)
