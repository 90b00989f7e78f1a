"""Generates the keys of docs/configuration.md: `python -m tests.tools.docs.config_tables`."""

import re
import sys
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path

from pydantic import BaseModel
from pydantic.fields import FieldInfo

from pgregent.member.config.schema import AgentConfig
from pgregent.member.config.sections.base import needs_restart, section_in, spellings
from pgregent.member.config.types import FLAG, DescribedValidator
from pgregent.member.config.yaml_document import NO_EFFECT

_ROLE = re.compile(r"\.(superuser|replication|rewind)\.")
_IN_ONE_ROW = ("former_standby_cluster",)
"""Sections that only repeat the keys of another one."""
_CHOICES = re.compile(r"[a-z-]+(, [a-z-]+)+")
"""The page omits ranges of numbers: the error for a wrong value has them."""


@dataclass(frozen=True, slots=True)
class Row:
    """One configuration key."""

    key: str
    aliases: tuple[str, ...]
    default: str
    values: str
    meaning: str
    restart: bool
    """True if a change takes effect only after a restart of the agent."""


def rows(
    model: type[BaseModel] = AgentConfig, prefix: str = "", *, restart: bool = True
) -> Iterator[Row]:
    """Yield every key in schema order. `restart` is False inside a section that is reloaded as a
    whole."""
    for name, info in model.model_fields.items():
        names = spellings(name, info)
        key = f"{prefix}{names[0]}"
        section = section_in(info)
        if section is not None and name not in _IN_ONE_ROW:
            waits = restart and needs_restart(info)
            yield from rows(section, f"{key}.", restart=waits)
            continue
        validator = next((m for m in info.metadata if isinstance(m, DescribedValidator)), None)
        yield Row(
            key=key,
            aliases=names[1:],
            default=_default(info),
            values=validator.expects if validator else "",
            meaning=info.description or "",
            restart=restart and needs_restart(info),
        )


def _default(info: FieldInfo) -> str:
    if info.is_required():
        return "required"
    match info.default:
        case bool() as flag:
            return "true" if flag else "false"
        case None | () | Mapping() | BaseModel():
            return ""
        case float() as number:
            return f"{number:g}"
        case value:
            return str(value)


def key_lists() -> str:
    """Return the keys as Markdown: a list per section, and the names of the keys without effect."""
    sections: dict[str, dict[str, Row]] = {}
    no_effect: list[str] = []
    for row in rows():
        key = _ROLE.sub(".ROLE.", row.key)  # The three roles have the same keys.
        if row.meaning.startswith(NO_EFFECT):
            no_effect.append(f"`{key}`")
        else:
            sections.setdefault(_section_of(key), {}).setdefault(key, row)
    parts = [_section(title, keys) for title, keys in sections.items()]
    ignored = f"These keys get a warning that says why: {', '.join(no_effect)}."
    return "\n\n".join((*parts, "### Keys without effect", ignored))


def _section(title: str, keys: Mapping[str, Row]) -> str:
    all_restart = len(keys) > 1 and all(row.restart for row in keys.values())
    lines = [f"### {title}\n", *(["Changes need a restart of the agent.\n"] if all_restart else [])]
    for key, row in keys.items():
        names = " or ".join(f"`{name}`" for name in (key, *row.aliases))
        choices = (
            row.values if _CHOICES.fullmatch(row.values) and row.values != FLAG.expects else ""
        )
        facts = [row.default, choices and f"one of {choices}"]
        known = "; ".join(filter(None, facts))
        mark = "†" if row.restart and not all_restart else ""
        lines.append(f"- {names}{mark}{known and f' ({known})'}: {row.meaning}")
    return "\n".join(lines)


def _section_of(key: str) -> str:
    around, _, _ = key.rpartition(".")
    for section in ("bootstrap.dcs", "postgresql.authentication"):
        if around.startswith(section):
            return f"`{section}`"
    return f"`{around.partition('.')[0]}`" if around else "Top level"


def tables() -> Mapping[str, str]:
    """Return the generated parts of the page, keyed by the name in their marker comments."""
    return {"keys": key_lists()}


def fill_page(page: str, parts: Mapping[str, str]) -> str:
    """Insert each part between its marker comments. Raises ValueError if a marker is missing."""
    for name, text in parts.items():
        begin, end = f"<!-- {name} -->\n", f"\n<!-- end of {name} -->"
        head, rest = page[: page.index(begin) + len(begin)], page[page.index(end) :]
        page = head + text + rest
    return page


if __name__ == "__main__":
    path = Path(sys.argv[1])
    path.write_text(fill_page(path.read_text(encoding="utf-8"), tables()), encoding="utf-8")
