"""The facts of a Patroni cluster on timeline 3, whose primary is a, before and after adoption."""

from dataclasses import replace

from pgregent.core.failover.standby_leader import led_by
from pgregent.core.types.durable import Durable
from pgregent.core.types.register import NOBODY, Incarnation
from pgregent.setup.adoption.decisions.adoption import DataDir, EndedTimeline, PatroniState, adopt

NOW = 1_700_000_000.0
A = Incarnation(name="a", id="1")
B = Incarnation(name="b", id="2")
NEW_A = Durable(incarnation=A)
NEW_B = Durable(incarnation=B)

LINEAGE = (EndedTimeline(timeline=1, at_lsn=100), EndedTimeline(timeline=2, at_lsn=200))
HISTORY = (
    EndedTimeline(timeline=1, at_lsn=100, why="first", at=5.0, successor="b"),
    EndedTimeline(timeline=2, at_lsn=200, why="second", at=6.0, successor="a"),
)
PRIMARY = DataDir(system_id="7", timeline=3, is_standby=False, wal_end=300, lineage=LINEAGE)
STANDBY = replace(PRIMARY, is_standby=True)

NO_KEYS = PatroniState()
KEYS = PatroniState(system_id="7", primary="a", wal_end=300, history=HISTORY)
B_PROMOTED = replace(
    KEYS, primary="b", history=(*HISTORY, EndedTimeline(timeline=3, at_lsn=300, successor="b"))
)
"""Patroni's keys after it was started again, and has promoted b."""

ADOPTED = adopt(NEW_A, PRIMARY, KEYS, None, now=NOW).register
"""The register as `adopt` writes it."""
IN_USE = replace(ADOPTED, seq=ADOPTED.seq + 1)
"""The register after an agent has changed it."""
RELEASED = replace(
    IN_USE, seq=IN_USE.seq + 1, term=0, primary=NOBODY, sync_sets=(), terms=(), released=True
)
STANDBY_CLUSTER = led_by(A, 9, 9, "7", "a leads")
MEMBER_A = replace(NEW_A, register=IN_USE)
MEMBER_B = replace(NEW_B, register=IN_USE)
