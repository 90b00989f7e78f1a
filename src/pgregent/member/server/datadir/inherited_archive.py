"""Keeps a restored copy from archiving with the settings in its backup: the backup's cluster may
still be writing to that archive."""

import asyncio
import contextlib
import json
from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path

from pgregent.common.utilities.booleans import is_off
from pgregent.core.types.observation import Problem
from pgregent.core.types.problem_kinds import ARCHIVE_GAP
from pgregent.member.server.conf import own_archive
from pgregent.member.server.datadir.dynamic_copy import COPY_FILE
from pgregent.member.server.saved import incidents
from pgregent.postgres.conf.setting_lines import parse_settings
from pgregent.postgres.conf.validation import unknown_parameters
from pgregent.postgres.formats.conf_format import AUTO_CONF, BASE_CONF
from pgregent.postgres.instance import Instance


async def overriding_lines(instance: Instance, own: Mapping[str, str]) -> dict[str, str]:
    """Return `own_archive.own_lines` for the programs of `instance`. PostgreSQL 14 does not start
    with archive_library, and in a later version's backup that has to be overridden."""
    unknown = await unknown_parameters(replace(instance, parameters=own_archive.UNSET))
    known = {n: own.get(n, unset) for n, unset in own_archive.UNSET.items() if n not in unknown}
    return own_archive.own_lines(instance, known)


async def leave(instance: Instance, restored: Path) -> None:
    """Turn off the archive settings in the data of a new cluster. Report it if that ends archiving,
    because the cluster's configuration has no archive_mode. Raises Refused."""
    has_archived = await asyncio.to_thread(_has_archived, restored)
    lines = await overriding_lines(instance, {})
    await asyncio.to_thread(own_archive.write_own_lines, instance, restored, lines)
    if has_archived and "archive_mode" not in instance.parameters:
        text = (
            "this cluster does not archive WAL, although the source of its backup did: set "
            "archive_mode and archive_command, or, if that source is lost, use `pgregent restore "
            "--original-is-gone`, which brings the dynamic configuration back"
        )
        incidents.add(instance.state_dir, Problem(kind=ARCHIVE_GAP, text=text))


def _has_archived(restored: Path) -> bool:
    def read(name: str) -> dict[str, str]:
        file = restored / name
        return parse_settings(file.read_text(errors="replace") if file.exists() else "")

    settings = read(BASE_CONF)
    with contextlib.suppress(OSError, ValueError, KeyError, TypeError):
        settings |= json.loads((restored / COPY_FILE).read_bytes())["postgresql"]["parameters"]
    return not is_off((settings | read(AUTO_CONF)).get("archive_mode", "off"))
