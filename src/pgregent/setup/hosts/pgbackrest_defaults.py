"""The options that let pgBackRest serve a busy database, and how they yield to the operator's.

They are in the stanza's sections for single commands, so they affect no other stanza, and
archive-get stays synchronous: the agent runs it for several data directories, which must not share
a spool. These sections override all others, and pgBackRest fails if a section has an option twice.
So a default is removed from the file if the operator has set its option anywhere else.

A repository can mix types of compression. A differential backup keeps that of its full backup.
The Helm chart has the same options.
"""

from collections.abc import Collection, Iterator
from dataclasses import dataclass
from pathlib import Path

from pgregent.member.server.archive import spool

_HEADING = """\
# Defaults for a busy database. They override [global], so `pgregent init` and `pgregent install`
# remove each one that you have set elsewhere.
"""
_YIELDS_TO = {
    "compress-type": ("compress",),
    "compress-level": ("compress", "compress-type"),
    "archive-async": ("spool-path",),
    "spool-path": ("archive-async",),
}
"""The other options that remove a default. `compress` is the older way to choose the type."""


@dataclass(frozen=True, slots=True, kw_only=True)
class _Option:
    section: str
    name: str
    value: str


def _defaults(data_dir: Path) -> dict[str, dict[str, str]]:
    """Return the options of each command. Unlike lz4, Zstandard needs no more room than gzip."""
    return {
        "archive-push": {
            "archive-async": "y",
            "spool-path": str(spool.directory(data_dir)),
            "compress-type": "zst",
            "compress-level": "1",
            "process-max": "4",
            "log-level-file": "warn",  # Otherwise the asynchronous process logs every segment.
        },
        "backup": {"compress-type": "zst", "process-max": "2"},
        "restore": {"process-max": "4"},
    }


def prepend(text: str, stanza: str, data_dir: Path) -> str:
    """Put the defaults before the file `text`. At its end, they would conflict with the lines that
    the operator has added."""
    result = _HEADING
    own = _options(text)
    for command, options in _defaults(data_dir).items():
        result += f"[{stanza}:{command}]\n"
        for name, value in options.items():
            if not _is_overridden(name, f"{stanza}:{command}", own):
                result += f"{name}={value}\n"
    return f"{result}\n{text}"


def adapt(generated: str, *, current: str, base: str, included: str) -> str:
    """Return `generated` without the defaults that the operator overrides: in that text, by the
    edits that have turned `base` into `current`, or in the `included` files."""
    defaults = {
        _Option(section=f"{stanza}:{command}", name=name, value=value)
        for stanza, data_dir in _data_dirs(_options(generated)).items()
        for command, options in _defaults(data_dir).items()
        for name, value in options.items()
    }
    edits = _options(current) - _options(base)
    # The merge keeps a value that was changed in its own line.
    replaced = {(option.section, option.name) for option in _options(base) - _options(current)}
    own = {option for option in edits if (option.section, option.name) not in replaced}
    own |= _options(included) | (_options(generated) - defaults)
    moved = _data_dirs(edits)
    lines: list[str] = []
    for line, option in _parse(generated):
        stanza = option.section.partition(":")[0]
        if option in defaults and _is_overridden(option.name, option.section, own):
            continue
        if option in defaults and option.name == "spool-path" and stanza in moved:
            lines.append(f"spool-path={spool.directory(moved[stanza])}\n")
        else:
            lines.append(line)
    return "".join(lines)


def _data_dirs(options: Collection[_Option]) -> dict[str, Path]:
    """Return the data directory of each stanza."""
    paths = {o.section: Path(o.value) for o in options if o.name == "pg1-path"}
    return {stanza: path for stanza, path in paths.items() if path.name}


def _is_overridden(name: str, section: str, own: Collection[_Option]) -> bool:
    stanza, _, command = section.partition(":")
    sections = ("global", f"global:{command}", stanza, section)
    names = (name, *_YIELDS_TO.get(name, ()))
    return any(option.section in sections and option.name in names for option in own)


def _options(text: str) -> set[_Option]:
    return {option for _, option in _parse(text) if option.name}


def _parse(text: str) -> Iterator[tuple[str, _Option]]:
    """Yield each line, and its option. That has no name if the line sets none."""
    section = ""
    for line in text.splitlines(keepends=True):
        content = line.strip()
        if content.startswith("["):
            section = content.strip("[]")
        name, _, value = content.partition("=") if content[:1] not in "#[" else ("", "", "")
        yield line, _Option(section=section, name=name.strip(), value=value.strip())
