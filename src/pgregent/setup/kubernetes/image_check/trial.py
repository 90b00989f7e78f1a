"""Tries what a cluster needs on an empty server of this image."""

import tempfile
from collections.abc import Collection, Iterable
from dataclasses import replace
from pathlib import Path

from pgregent.common.utilities.atomic_files import write_file
from pgregent.member.health.findings import Finding
from pgregent.member.server.settings import LogicalSlotConfig
from pgregent.operations.upgrade.check import logins
from pgregent.operations.upgrade.steps import facts
from pgregent.operations.upgrade.steps.programs import Installed, Programs, workspace
from pgregent.postgres.collations.changes import Comparison, compare
from pgregent.postgres.collations.trial import try_definitions
from pgregent.postgres.conf.setting_lines import format_settings
from pgregent.postgres.formats import conf_format
from pgregent.postgres.formats.parameter_values import split_list
from pgregent.postgres.needs.lacks import NOT_LOADED, find_lacks, trial_server
from pgregent.postgres.needs.model import Kind, Need
from pgregent.postgres.needs.settings import LIBRARY_PATH, PRELOAD
from pgregent.postgres.programs import installation
from pgregent.setup.kubernetes.chart_values import ImageChange
from pgregent.setup.kubernetes.image_check import obstacles
from pgregent.setup.kubernetes.image_check.survey import Survey

_SMALL = {"data_checksums": "off", "max_replication_slots": "0"}
_LIGHT = "-c fsync=off -c shared_buffers=8MB"
_ANY_LOCALE = {"datcollate": "C", "datctype": "C"}


async def try_image(
    bin_dir: Path, survey: Survey, change: ImageChange
) -> tuple[list[Finding], Comparison]:
    """Return the obstacles, and how the collations compare. Raises Refused, Unavailable."""
    # The server needs nothing of the cluster's, so that it starts and can name all that is missing.
    plain = replace(survey.cluster, template0=_ANY_LOCALE, segment_size=1 << 20, settings=_SMALL)
    needs = survey.use.after(change)
    needed = obstacles.to_try(survey.use, change)
    owner = installation.service_owner()
    with tempfile.TemporaryDirectory() as directory:
        Path(directory).chmod(0o711)
        empty = Installed(bin_dir=bin_dir, data_dir=Path(directory, "work/data"))
        async with workspace(empty.data_dir.parent, owner, plain, [empty.data_dir]) as programs:
            await programs.initdb(empty, needs.major)
            async with programs.server(empty, _LIGHT):
                async with programs.session() as conn:
                    tried = await try_definitions(conn, (c.definition for c in needs.collations))
                lacks = await _lacks(programs, needed, needs.library_path)
            names = {one.name for one in needed}
            refused = [] if lacks else await _try_slots(programs, empty, survey, change, names)
    comparison = compare(needs.collations, tried)
    offered = installation.postgres_version(bin_dir).number
    found = [
        *obstacles.age_obstacles(offered=offered, running=needs.version),
        *obstacles.lack_obstacles(lacks, refused),
        *obstacles.collation_obstacles(comparison, change),
        *obstacles.release_obstacles(needs.affected, change),
    ]
    return obstacles.blocking(found, change), comparison


async def _lacks(programs: Programs, needed: Iterable[Need], path: str) -> dict[Need, str]:
    """Return what the running temporary server lacks, each with the error."""
    async with trial_server(lambda: programs.session(settings={LIBRARY_PATH: path})) as test:
        lacks = await find_lacks(needed, test)
    return {
        need: error
        for need, error in lacks.items()
        if need.kind is not Kind.LIBRARY or NOT_LOADED.search(error)
    }


async def _try_slots(
    programs: Programs,
    empty: Installed,
    survey: Survey,
    change: ImageChange,
    needed: Collection[str],
) -> list[str]:
    """Return why logical slots that work now would be refused. `needed` are the libraries that can
    be loaded here. A plugin may depend on a preloaded one, so this takes another start."""
    slots = {
        slot.name: LogicalSlotConfig(database=slot.database, plugin=slot.plugin)
        for slot in survey.slots
        if slot.plugin in needed and _is_allowed(survey.cluster, slot)
    }
    if not slots:
        return []
    parameters = {**change.parameters, **survey.use.altered}
    preloaded = (name for name in split_list(parameters.get(PRELOAD, "")) if name in needed)
    settings = {
        "wal_level": "logical",
        "max_replication_slots": "10",
        PRELOAD: ", ".join(f'"{name}"' for name in preloaded),
        LIBRARY_PATH: survey.use.after(change).library_path,
    }
    file = empty.data_dir / conf_format.POSTGRESQL_CONF
    write_file(file, format_settings(settings), programs.owner, durably=False)
    updated = replace(survey.cluster, settings={**survey.cluster.settings, **parameters})
    async with programs.server(empty, _LIGHT), programs.session() as conn:
        return await logins.refused_slots(conn, updated, None, slots)


def _is_allowed(cluster: facts.Cluster, slot: facts.Slot) -> bool:
    allowed = cluster.allowed_plugins(None, slot.database)
    return allowed is None or slot.plugin in split_list(allowed)
