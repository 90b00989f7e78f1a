"""Generates the tables of docs/configuration.md: `python -m tests.docs.config_tables`."""

import re
import sys
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path

from pydantic import BaseModel
from pydantic.fields import FieldInfo

from pgregent.config.downtime import downtime_table, estimate_downtime
from pgregent.config.dynamic import Dcs
from pgregent.config.schema import AgentConfig, Pgregent
from pgregent.config.sections.base import NO_EFFECT, needs_restart, section_in, spellings
from pgregent.config.types import DescribedValidator

_ROLE = re.compile(r"\.(superuser|replication|rewind)\.")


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
    model: type[BaseModel] = AgentConfig,
    prefix: str = "",
    optional: str = "",
    *,
    restart: bool = True,
) -> Iterator[Row]:
    """Yield every key in schema order. `optional` names the enclosing section that may be omitted.
    `restart` is False inside a section that is reloaded as a whole."""
    for name, info in model.model_fields.items():
        names = spellings(name, info)
        key = f"{prefix}{names[0]}"
        section = section_in(info)
        if section is not None:
            inner = key if info.default is None else optional
            waits = restart and needs_restart(info)
            yield from rows(section, f"{key}.", inner, restart=waits)
            continue
        validator = next((m for m in info.metadata if isinstance(m, DescribedValidator)), None)
        yield Row(
            key=key,
            aliases=names[1:],
            default=_default(info, optional),
            values=validator.expects if validator else "",
            meaning=info.description or "",
            restart=restart and needs_restart(info),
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
    """Return the keys as Markdown: a table per section, and one for the keys without effect."""
    sections: dict[str, dict[str, str]] = {}
    no_effect: list[str] = []
    for row in rows():
        key = _ROLE.sub(".ROLE.", row.key)
        names = " or ".join(f"`{name}`" for name in (key, *row.aliases))
        if row.meaning.startswith(NO_EFFECT):
            no_effect.append(f"| {names} | {row.meaning.removeprefix(f'{NO_EFFECT}: ')} |")
            continue
        restart = "restart" if row.restart else ""
        line = f"| {names} | {row.default} | {row.values} | {restart} | {row.meaning} |"
        # The three roles have the same keys.
        sections.setdefault(_section_of(key), {}).setdefault(key, line)
    head = "| key | default | values | change | meaning |\n|---|---|---|---|---|"
    parts = [
        "\n".join((f"### {title}\n", head, *lines.values())) for title, lines in sections.items()
    ]
    parts.append("\n".join(("### Keys without effect\n", "| key | why |", "|---|---|", *no_effect)))
    return "\n\n".join(parts)


def _section_of(key: str) -> str:
    around, _, _ = key.rpartition(".")
    for section in ("bootstrap.dcs", "postgresql.authentication"):
        if around.startswith(section):
            return f"`{section}`"
    return f"`{around.partition('.')[0]}`" if around else "Top level"


def tables() -> Mapping[str, str]:
    """Return the generated parts of the page, keyed by the name in their marker comments."""
    synchronous = downtime_table(estimate_downtime(Pgregent(), Dcs(synchronous_mode="on")))
    asynchronous = downtime_table(estimate_downtime(Pgregent(), Dcs()))
    note = (
        "With `synchronous_mode: off`, a failover can lose the latest commits. To prevent split "
        "brain,\nit waits until the old primary's PostgreSQL has stopped or its lease has expired:"
    )
    found = f"{synchronous}\n\n{note}\n\n{asynchronous}"
    return {"keys": key_tables(), "outages": found}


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
