"""Checks the age of a primary's oldest transaction ID and multixact ID. Its standbys have the
same ages."""

from pgregent.core.fitness.wraparound import OLD_ID, describe_age
from pgregent.core.types.observation import Postgres
from pgregent.member.server.monitor.observer import Observer
from pgregent.postgres.queries.wraparound import oldest_ids

CHECK_EVERY = 30.0
CHECK_AFTER = 1.0
"""Seconds by which the first check is put off, so that it delays no new primary's commits."""
AGE_STEP = 100_000_000
"""The age is rounded down to this, because each new text is announced."""


async def find_old_ids(observer: Observer, _: Postgres) -> list[str]:
    """Describe the IDs that are close to their wraparound."""
    async with observer.connection() as conn:
        found = await oldest_ids(conn)
    return [describe_age(oldest, AGE_STEP) for oldest in found if oldest.age > OLD_ID]
