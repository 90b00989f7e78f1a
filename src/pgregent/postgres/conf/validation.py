"""Has the installed PostgreSQL check parameters, without starting a server."""

import asyncio
import os
import re
import tempfile
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path

from pgregent.common.utilities.capture import capture
from pgregent.common.utilities.root_safety import run_as
from pgregent.core.errors import Refused, Unavailable
from pgregent.postgres.conf.setting_lines import format_settings
from pgregent.postgres.instance import Instance

CHECK_S = 5.0
_UNKNOWN = re.compile('unrecognized configuration parameter "([^"]+)"')
_BOOLEAN = re.compile('parameter "([^"]+)" requires a Boolean value')
_INVALID = re.compile('invalid value for parameter "([^"]+)": "')


@dataclass(frozen=True, slots=True, kw_only=True)
class ParseResult:
    """The result of PostgreSQL's parser. `code` is 0 if it found no error or did not respond."""

    code: int = 0
    text: str = ""
    data_directory: str = ""
    """The data directory that the configuration names; empty if it names none."""
    errors: str = ""
    """All of the parser's messages."""


async def parse(bin_dir: Path, content: bytes) -> ParseResult:
    """Return what PostgreSQL's parser says about this content of a configuration file."""
    try:
        return await asyncio.to_thread(_run_parser, bin_dir / "postgres", content)
    except OSError, Refused, Unavailable:
        return ParseResult()


def _run_parser(program: Path, content: bytes) -> ParseResult:
    with tempfile.TemporaryDirectory(prefix="pgregent-check-") as folder:
        file = Path(folder) / "postgresql.conf"
        # Use a file: every user of the machine can read command-line arguments.
        file.write_bytes(content)
        who = run_as(program)
        if "user" in who:
            for path in (file, folder):
                os.chown(path, who["user"], -1)
        arguments = ("-C", "data_directory", "-D", folder, f"--config-file={file}")
        done = capture(program, *arguments, timeout=CHECK_S)
        shown = done.stderr.replace(f' in file "{file}"', "")
        place = os.path.realpath(done.stdout.strip())
        return ParseResult(
            code=done.returncode,
            text=_one_line(shown),
            data_directory="" if place == os.path.realpath(folder) else place,
            errors=shown,
        )


def _one_line(output: str) -> str:
    """Join the parser's messages into one line, omitting follow-up errors."""
    lines = [line.partition(": ")[2].strip() for line in output.splitlines()]
    noise = re.compile(r"contains errors|skipping missing")
    kept = [line for line in lines if line and not noise.search(line)]
    return "; ".join(kept[:5]) or "the configuration parser rejected the values"


async def unknown_parameters(instance: Instance) -> Mapping[str, str]:
    """Return the parameters whose name or value the installed PostgreSQL does not recognize, each
    with a warning. Patroni ignores them, too."""
    bin_dir = instance.bin_dir
    errors = (await parse(bin_dir, format_settings(instance.parameters).encode())).errors
    names = _UNKNOWN.findall(errors)
    if names:  # The parser reads the values only if it knows all names.
        known = {name: value for name, value in instance.parameters.items() if name not in names}
        errors = (await parse(bin_dir, format_settings(known).encode())).errors
    values = await _unreadable_values(bin_dir, errors)
    why = "the installed PostgreSQL does not recognize this"
    return dict.fromkeys(names, f"{why} parameter") | dict.fromkeys(
        values, f"{why} value; correct it"
    )


async def _unreadable_values(bin_dir: Path, errors: str) -> frozenset[str]:
    """Return the lower-case names of the numbers, Booleans and enum values that cannot be read,
    which Patroni drops. A string, or a readable value that the server rejects, such as `ssl = on`
    without SSL support, remains an error."""
    invalid = {name.lower() for name in _INVALID.findall(errors)}
    if invalid:
        invalid &= await asyncio.to_thread(_numbers_and_enums, bin_dir)
    return frozenset(invalid | {name.lower() for name in _BOOLEAN.findall(errors)})


def _numbers_and_enums(bin_dir: Path) -> set[str]:
    try:
        described = capture(bin_dir / "postgres", "--describe-config", timeout=CHECK_S).stdout
    except Refused, Unavailable:
        return set()
    rows = (line.split("\t") for line in described.splitlines())
    return {row[0].lower() for row in rows if {"INTEGER", "REAL", "ENUM"} & {*row[3:4]}}
