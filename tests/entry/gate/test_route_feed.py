"""Tests whether an entry point follows the old or the new cluster after a cluster was recreated."""

import time

from pgregent.common.ports.peers import PeerMessage
from pgregent.core.codec import encode
from pgregent.core.routing.routes import Routes
from pgregent.core.types.observation import PgState
from pgregent.core.types.record import Record
from pgregent.core.types.register import Incarnation, Register, SyncSet, Term
from pgregent.entry.route_feed import RouteFeed

DAY = 86400.0
CREATED = 1_700_000_000.0


class Entry:
    def __init__(self) -> None:
        self._routes: list[Routes] = []
        self._feed = RouteFeed(self._routes.append)

    def hears(self, name: str, seq: int, *terms: Term, ago: float = 0.0) -> str | None:
        """Return where clients go after a record of the last term's primary."""
        me = terms[-1].primary
        register = Register(
            seq=seq,
            round=0,
            term=terms[-1].term,
            primary=me,
            sync_sets=(SyncSet(primary=me, k=0, members=()),),
            electing=False,
            system_id="1",
            terms=terms,
        )
        record = Record(me, seq, PgState.PRIMARY, register=register, serving=True, host=name)
        self._feed.on_peer(PeerMessage(name, encode(record), time.monotonic() - ago))
        return (self._routes[-1].primary or (None,))[0]


FIRST = Term(term=1, primary=Incarnation(name="n1", id="a"), parent=0, start=0, at=CREATED)
SECOND = Term(term=2, primary=Incarnation(name="n2", id="b"), parent=1, start=9, at=CREATED - DAY)
"""Its primary's clock is wrong."""
NEW = Term(term=1, primary=Incarnation(name="n3", id="c"), parent=0, start=0, at=CREATED + DAY)


def test_a_new_cluster_is_followed_and_no_deposed_primary() -> None:
    entry = Entry()
    assert entry.hears("n2", 50, FIRST, SECOND, ago=10.0) is None
    assert entry.hears("n1", 40, FIRST) is None
    assert entry.hears("n3", 2, NEW) == "n3"
    assert entry.hears("n2", 51, FIRST, SECOND) == "n3"


def test_the_old_cluster_stays_while_it_serves_or_if_it_takes_the_dcs_back() -> None:
    entry = Entry()
    assert entry.hears("n1", 40, FIRST) == "n1"
    assert entry.hears("n3", 2, NEW) == "n1"

    entry = Entry()
    assert entry.hears("n3", 2, NEW) == "n3"
    assert entry.hears("n1", int((CREATED + 2 * DAY) * 1000), FIRST) == "n1"
    assert entry.hears("n3", 3, NEW) == "n1"
