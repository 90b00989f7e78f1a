"""Generates the tables of docs/configuration.md: `python -m pgregent.config.docs_table`."""

import re
import sys
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path

from pydantic import BaseModel
from pydantic.fields import FieldInfo

from pgregent.config.downtime import outage_table, outages
from pgregent.config.dynamic import Dcs
from pgregent.config.schema import AgentConfig, Pgregent
from pgregent.config.sections.base import NO_EFFECT, section_in, spellings, waits_for_restart
from pgregent.config.types import Expecting

_ROLE = re.compile(r"\.(superuser|replication|rewind)\.")


@dataclass(frozen=True, slots=True)
class Row:
    """One key that is accepted."""

    key: str
    aliases: tuple[str, ...]
    default: str
    values: str
    meaning: str
    restart: bool
    """Whether a changed value waits for a restart of the agent."""


def rows(
    model: type[BaseModel] = AgentConfig,
    around: str = "",
    optional: str = "",
    *,
    restart: bool = True,
) -> Iterator[Row]:
    """Every key of the schema, in its order. `optional`: the section around these keys that may be
    left out. `restart`: whether a changed key without a mark of its own waits for a restart."""
    for name, info in model.model_fields.items():
        names = spellings(name, info)
        key = f"{around}{names[0]}"
        section = section_in(info)
        if section is not None:
            inner = key if info.default is None else optional
            waits = restart and waits_for_restart(info)
            yield from rows(section, f"{key}.", inner, restart=waits)
            continue
        expecting = next((m for m in info.metadata if isinstance(m, Expecting)), None)
        yield Row(
            key=key,
            aliases=names[1:],
            default=_default(info, optional),
            values=expecting.expects if expecting else "",
            meaning=info.description or "",
            restart=restart and waits_for_restart(info),
        )


def _default(info: FieldInfo, optional: str) -> str:
    if info.is_required():
        return f"required in `{optional}`" if optional else "required"
    match info.default:
        case bool() as flag:
            return "true" if flag else "false"
        case None | () | Mapping():
            return ""
        case float() as number:
            return f"{number:g}"
        case value:
            return str(value)


def key_tables() -> str:
    """The keys in Markdown: a table for each section, and one for the keys without effect."""
    sections: dict[str, dict[str, str]] = {}
    idle: list[str] = []
    for row in rows():
        key = _ROLE.sub(".ROLE.", row.key)
        names = " or ".join(f"`{name}`" for name in (key, *row.aliases))
        if row.meaning.startswith(NO_EFFECT):
            idle.append(f"| {names} | {row.meaning.removeprefix(f'{NO_EFFECT}: ')} |")
            continue
        restart = "restart" if row.restart else ""
        line = f"| {names} | {row.default} | {row.values} | {restart} | {row.meaning} |"
        # The three roles have the same keys.
        sections.setdefault(_section_of(key), {}).setdefault(key, line)
    head = "| key | default | values | change | meaning |\n|---|---|---|---|---|"
    parts = [
        "\n".join((f"### {title}\n", head, *lines.values())) for title, lines in sections.items()
    ]
    parts.append("\n".join(("### Keys without effect\n", "| key | why |", "|---|---|", *idle)))
    return "\n\n".join(parts)


def _section_of(key: str) -> str:
    around, _, _ = key.rpartition(".")
    for section in ("bootstrap.dcs", "postgresql.authentication"):
        if around.startswith(section):
            return f"`{section}`"
    return f"`{around.partition('.')[0]}`" if around else "Top level"


def tables() -> Mapping[str, str]:
    """Each generated part by the name that its two marks in the page have."""
    waits = outage_table(outages(Pgregent(), Dcs(synchronous_mode="on")))
    free = outage_table(outages(Pgregent(), Dcs()))
    found = f"{waits}\n\nWith `synchronous_mode: off`, commits wait for no standby:\n\n{free}"
    return {"keys": key_tables(), "outages": found}


def fill(page: str, parts: Mapping[str, str]) -> str:
    """The page with each part between its marks. Raises ValueError without the marks."""
    for name, text in parts.items():
        begin, end = f"<!-- {name} -->\n", f"\n<!-- end of {name} -->"
        head, rest = page[: page.index(begin) + len(begin)], page[page.index(end) :]
        page = head + text + rest
    return page


if __name__ == "__main__":
    path = Path(sys.argv[1])
    path.write_text(fill(path.read_text(encoding="utf-8"), tables()), encoding="utf-8")
