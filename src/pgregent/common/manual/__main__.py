"""Prints a page of the manual as HTML, or another of its files as it is."""

import os
import sys

from pgregent.common.manual.names import STYLE, path_of, style_sheet
from pgregent.common.manual.references import EXIT_NOT_FOUND, FILES
lazy from pgregent.common.manual.render import render

_NICENESS = 10


def main(name: str) -> int:
    """Write what is served under this name, and return the exit code."""
    # Anyone may request a page, and the agent and PostgreSQL come first.
    os.nice(max(_NICENESS - os.nice(0), 0))
    if name == STYLE:
        content = style_sheet().read_bytes()
    elif (path := path_of(name)) is None:
        return EXIT_NOT_FOUND
    elif path.endswith(".md"):
        content = render(path).encode()
    else:
        content = (FILES / path).read_bytes()
    sys.stdout.buffer.write(content)
    return 0


if __name__ == "__main__":
    sys.exit(main("".join(sys.argv[1:2])))
