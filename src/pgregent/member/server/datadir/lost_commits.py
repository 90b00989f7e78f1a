"""Makes sure that no clone deletes the only copy of commits that the cluster has lost.

Diverged WAL is saved, as before a rewind or a repair in place. Where a repair would refuse to
overwrite the data, the whole directory is kept until the operator removes it.
"""

import asyncio
import logging
from collections.abc import Callable
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

from pgregent.common.ports.postgres import Upstream
from pgregent.core.errors import Refused, Unavailable
from pgregent.member.server.datadir import swap
from pgregent.member.server.datadir.clone import new_data_dir
from pgregent.member.server.datadir.matching_programs import major_of
from pgregent.member.server.datadir.repair import own_wal
from pgregent.member.server.server_config import ServerConfig
from pgregent.postgres.instance import Instance

log = logging.getLogger("pgregent")


async def save_or_keep(
    config: ServerConfig,
    source: Upstream,
    on_saved: Callable[[Path, int], None],
    *,
    may_be_only_copy: bool,
) -> bool:
    """Save the stopped server's WAL that `source` lacks, before a complete clone replaces its data.
    Return True if the whole data directory has to be kept instead, also if that is unknown."""
    old = major_of(config.data_dir)
    new = major_of(new_data_dir(config))
    if old is None or (config.rehearsal is not None and config.rehearsal.discards_wal):
        return False
    if new is not None and old != new:
        return old > new  # The rollback of an upgrade gives up the newer version's commits.
    is_unused_clone = (config.data_dir / "backup_label").exists() and not may_be_only_copy
    if is_unused_clone or await asyncio.to_thread(_is_of_another_cluster, config):
        return False
    try:
        if saved := await own_wal.save_diverged(config, source, may_be_only_copy=may_be_only_copy):
            on_saved(saved, await asyncio.to_thread(swap.size_of, saved))
    except (Refused, Unavailable, OSError) as error:
        log.debug("the old data directory will be kept: %s", error)
        return True
    return False


def _is_of_another_cluster(instance: Instance) -> bool:
    with suppress(Refused):
        theirs = replace(instance, data_dir=new_data_dir(instance)).control_data()
        return instance.control_data().system_identifier != theirs.system_identifier
    return False
