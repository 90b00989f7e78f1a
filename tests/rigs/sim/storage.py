"""Simulates how an agent detects a missing disk. The real code is in postgres/storage.

The simulated agent does not check again before a start or a rewind, so that a wrong decision of the
core violates S12.
"""

from dataclasses import replace
from typing import TYPE_CHECKING

from pgregent.core.errors import Refused
from pgregent.core.storage.parts import storage_problem
from pgregent.core.types.observation import PgState, Postgres, Storage, StorageCondition

if TYPE_CHECKING:
    from tests.rigs.sim.node import Node

TABLESPACE, WAL, DATA = PARTS = ("a tablespace", "pg_wal", "the data directory")


def storage_of(node: Node) -> Storage | None:
    if node.unmounted:
        text = f"{node.unmounted} is missing"
        return Storage(StorageCondition.MISSING, text, has_wal=node.unmounted == TABLESPACE)
    if node.disk.lacks_changes:
        return Storage(StorageCondition.INCOMPLETE, "it has run without a disk", has_wal=True)
    return None


def with_storage(node: Node, seen: Postgres) -> Postgres:
    if (storage := storage_of(node)) is None:
        return seen
    seen = Postgres(PgState.ABSENT) if node.unmounted == DATA else seen
    return replace(seen, storage=storage, problems=(*seen.problems, storage_problem(storage)))


def require_storage(node: Node) -> None:
    if (storage := storage_of(node)) is not None:
        raise Refused(storage.text)
