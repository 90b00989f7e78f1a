"""Reads from a running server what its cluster needs of an image. It writes nothing."""

from collections.abc import Sequence
from dataclasses import dataclass, replace

from pgregent.common.utilities.login_errors import CROWDED
from pgregent.core.errors import Refused, Unavailable
from pgregent.operations.upgrade.steps import facts
from pgregent.postgres.connections import sql
from pgregent.postgres.needs import settings
from pgregent.postgres.needs.lacks import LiveServer, find_lacks
from pgregent.postgres.needs.read import locales_of, read_needs
from pgregent.postgres.programs.installation import Version
from pgregent.postgres.queries.databases import OpenSession
from pgregent.setup.kubernetes.image_check.obstacles import Use

_ALTERED = t"""
SELECT coalesce(jsonb_object_agg(lower(name), setting ORDER BY seqno), '{{}}') FROM pg_file_settings
WHERE lower(name) = ANY({[*settings.PARAMETERS, facts.PLUGINS]})
  AND sourcefile LIKE '%/postgresql.auto.conf'
"""


@dataclass(frozen=True, slots=True, kw_only=True)
class Survey:
    use: Use
    cluster: facts.Cluster
    slots: Sequence[facts.Slot]
    """The logical slots."""


async def survey_server(open_session: OpenSession, offered: Sequence[Version] = ()) -> Survey:
    """Read every database. `offered` are the image's versions. Raises Refused, Unavailable."""
    async with open_session("") as conn:
        new = next((version for version in offered if version.major == sql.major_of(conn)), None)
        needs = await read_needs(open_session, new)
        for error in needs.skipped.values():
            if not _is_fault_of_database(error):
                raise error
        server = await LiveServer.of(conn)
        missing = {(one.kind, one.name) for one in await find_lacks(needs.items, server.test)}
        working = (
            one
            for one in needs.collations
            if missing.isdisjoint((need.kind, need.name) for need in locales_of(one))
        )
        return Survey(
            use=Use(
                needs=replace(needs, collations=tuple(working)),
                libdir=server.libdir,
                altered=await sql.value(conn, _ALTERED, timeout=facts.TIMEOUT_S),
                missing=missing,
            ),
            cluster=await facts.cluster(conn),
            slots=[slot for slot in await facts.slots(conn) if slot.plugin],
        )


def _is_fault_of_database(error: Refused | Unavailable) -> bool:
    """Whether the database would fail in the same way at the next attempt."""
    text = str(error)
    return isinstance(error, Refused) or ("FATAL:" in text and not CROWDED.search(text))
