"""Tries what a cluster needs on an empty server of this image."""

import re
import tempfile
from collections.abc import Collection
from dataclasses import replace
from pathlib import Path

from pgregent.common.utilities.atomic_files import write_file
from pgregent.core.minor_releases import old_release_refusal
from pgregent.member.server.server_config import LogicalSlotConfig
from pgregent.operations.doctor.probes.libraries import split_list
from pgregent.operations.upgrade.check import logins
from pgregent.operations.upgrade.steps import facts
from pgregent.operations.upgrade.steps.programs import Installed, Programs, workspace
from pgregent.postgres.collations.changes import Comparison, compare
from pgregent.postgres.collations.trial import try_definitions
from pgregent.postgres.formats import conf_format
from pgregent.postgres.programs import installation
from pgregent.setup.kubernetes.chart_values import ImageChange
from pgregent.setup.kubernetes.image_check import obstacles
from pgregent.setup.kubernetes.image_check.needs import Needs

_NOT_LOADED = re.compile("could not (access file|load library)|incompatible library")
"""Other errors come from a library that has been loaded, and wants to be preloaded."""
_SMALL = {"data_checksums": "off", "max_replication_slots": "0"}
_LIGHT = "-c fsync=off -c shared_buffers=8MB"
_PRELOAD = "shared_preload_libraries"
_ANY_LOCALE = {"datcollate": "C", "datctype": "C"}


async def try_image(
    bin_dir: Path, needs: Needs, change: ImageChange
) -> tuple[list[str], Comparison]:
    """Return the obstacles, and how the collations compare. Raises Refused, Unavailable."""
    # The server needs nothing of the cluster's, so that it starts and can name all that is missing.
    plain = replace(needs.cluster, template0=_ANY_LOCALE, segment_size=1 << 20, settings=_SMALL)
    needed = obstacles.needed_libraries(needs.libraries, change)
    owner = installation.service_owner()
    with tempfile.TemporaryDirectory() as directory:
        Path(directory).chmod(0o711)
        empty = Installed(bin_dir=bin_dir, data_dir=Path(directory, "work/data"))
        async with workspace(empty.data_dir.parent, owner, plain, [empty.data_dir]) as programs:
            await programs.initdb(empty, needs.major)
            async with programs.server(empty, _LIGHT):
                async with programs.session() as conn:
                    tried = await try_definitions(conn, (c.definition for c in needs.collations))
                path = obstacles.library_path(needs.libraries, change)
                errors = await _load(programs, list(needed), path)
            refused = [] if errors else await _try_slots(programs, empty, needs, change, needed)
    comparison = compare(needs.collations, tried)
    offered = {"the image": installation.postgres_version(bin_dir).number}
    found = [
        *filter(None, [old_release_refusal(offered, needs.version)]),
        *obstacles.library_obstacles(needed, errors),
        *refused,
        *obstacles.collation_obstacles(comparison, change),
        *obstacles.release_obstacles(needs.affected, change),
    ]
    return found, comparison


async def _load(programs: Programs, libraries: list[str], path: str) -> dict[str, str]:
    """Return the errors. The libraries share a session, as one may need another's symbols."""
    errors: dict[str, str] = {}
    while libraries:
        async with programs.session(settings={obstacles.LIBRARY_PATH: path}) as conn:
            while libraries and not conn.closed:
                name = libraries.pop(0)
                if _NOT_LOADED.search(error := await facts.load_error(conn, name)):
                    errors[name] = error
    return errors


async def _try_slots(
    programs: Programs, empty: Installed, needs: Needs, change: ImageChange, needed: Collection[str]
) -> list[str]:
    """Return why logical slots that work now would be refused. `needed` are the libraries that can
    be loaded here. A plugin may depend on a preloaded one, so this takes another start."""
    slots = {
        slot.name: LogicalSlotConfig(database=slot.database, plugin=slot.plugin)
        for slot in needs.slots
        if slot.plugin in needed and _is_allowed(needs.cluster, slot)
    }
    if not slots:
        return []
    parameters = {**change.parameters, **needs.libraries.altered}
    preloaded = (name for name in split_list(parameters.get(_PRELOAD, "")) if name in needed)
    settings = {
        "wal_level": "logical",
        "max_replication_slots": "10",
        _PRELOAD: ", ".join(f'"{name}"' for name in preloaded),
        obstacles.LIBRARY_PATH: obstacles.library_path(needs.libraries, change),
    }
    file = empty.data_dir / conf_format.POSTGRESQL_CONF
    write_file(file, conf_format.settings(settings), programs.owner, durably=False)
    updated = replace(needs.cluster, settings={**needs.cluster.settings, **parameters})
    async with programs.server(empty, _LIGHT), programs.session() as conn:
        return await logins.refused_slots(conn, updated, None, slots)


def _is_allowed(cluster: facts.Cluster, slot: facts.Slot) -> bool:
    allowed = cluster.allowed_plugins(None, slot.database)
    return allowed is None or slot.plugin in split_list(allowed)
