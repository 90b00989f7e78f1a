"""An exhaustive model of two sites and a gate, which runs the gate's real choice.

The operator promotes, rehearses and demotes, links fail, and the gate starts again with its file,
without one, or with that of an old machine image. `expected` states the manual's rules on its own.
"""

from collections import deque
from collections.abc import Callable, Iterator
from dataclasses import dataclass, replace

import pytest

from pgregent.core.routing.route_reports import RouteReport
from pgregent.core.routing.routes import Routes
from pgregent.core.types.register import REHEARSAL, REPLACEMENT
from pgregent.entry.gate import choice
from pgregent.entry.gate.cluster import NOTHING, Memory
from tests.entry.gate.sites import Gate, promoted, report, standby

NAMES = ("a1", "b1")
STANDBY, FIRST = "standby", "first"


@dataclass(frozen=True, slots=True, kw_only=True)
class Site:
    role: str
    """STANDBY, FIRST, or the kind of its promotion."""
    term: int = 0
    parent: int = 0
    changes: int = 0
    is_confirmed: bool = False
    """True after --replace, or if the promotion could ask its upstream."""

    def report(self, name: str) -> RouteReport:
        seq = self.changes + 1
        if self.role == STANDBY:
            return standby(name, seq=seq)
        if self.role == FIRST:
            return report(name)
        return promoted(
            name,
            self.role,
            parent=self.parent,
            term=self.term,
            seq=seq,
            confirmed=self.is_confirmed,
        )

    def replaces(self, other: Site) -> bool:
        return self.role == REPLACEMENT and other.term <= self.parent


@dataclass(frozen=True, slots=True, kw_only=True)
class World:
    sites: tuple[Site, ...] = (Site(role=FIRST, term=1), Site(role=STANDBY))
    links: tuple[bool, ...] = (True, True)
    last_heard: tuple[Site | None, ...] = (None, None)
    """What the gate, or the one from which it has its file, has last heard of each site."""
    served: int | None = None
    """The site that the running gate has last given writers, until it has left that site."""
    has_witnessed: bool = False
    """True if it has served that site without a break since the other was a standby cluster."""
    has_seen_rival: bool = False
    """True if the other site has accepted writes beside the served one since then."""


@dataclass(frozen=True, slots=True, kw_only=True)
class State:
    world: World
    memory: Memory
    routes: Routes | None
    image: tuple[tuple[Site | None, ...], Memory] | None = None


def expected(world: World) -> int | None:
    """Return the site that has to get the writers."""
    sites = world.sites
    usable = [n for n in (0, 1) if world.links[n] and sites[n].role not in (STANDBY, REHEARSAL)]
    others = world.last_heard[::-1]
    unreplaced = [n for n in usable if not ((other := others[n]) and other.replaces(sites[n]))]
    other = None if world.served is None else others[world.served]
    may_stay = world.has_witnessed and not (other and other.is_confirmed)
    if world.served in (usable if may_stay else unreplaced):
        return world.served
    return unreplaced[0] if len(unreplaced) == 1 and not is_awaited(world, unreplaced[0]) else None


def is_awaited(world: World, only: int) -> bool:
    """Whether the other site, which may only have a short outage, keeps the writers from `only`."""
    site, other = world.sites[only], world.last_heard[1 - only]
    if world.links[1 - only] or not other or other.role in (STANDBY, REHEARSAL):
        return False
    if site.replaces(other) or (site.term > other.term and not world.has_seen_rival):
        return False
    return other.role == REPLACEMENT or world.served == 1 - only


def changes_of_sites(world: World, limit: int) -> Iterator[tuple[str, World]]:
    if sum(site.changes for site in world.sites) >= limit:
        return
    for n, site in enumerate(world.sites):
        newest = max(one.term for one in world.sites)
        if site.role == STANDBY:
            roles = (REPLACEMENT, REHEARSAL, "")
            news = [Site(role=role, term=newest + 25, parent=newest) for role in roles]
            news.append(replace(news[0], is_confirmed=True))
        else:
            news = [replace(site, role=STANDBY, is_confirmed=False)]
            if site.role != FIRST and not site.is_confirmed:
                news.append(replace(site, role=REPLACEMENT, is_confirmed=True))
        for new in news:
            sites = list(world.sites)
            sites[n] = replace(new, changes=site.changes + 1)
            yield f"{NAMES[n]} becomes {new.role!r}", replace(world, sites=tuple(sites))


def steps(state: State, limit: int) -> Iterator[tuple[str, State]]:
    world = state.world
    for name, changed in changes_of_sites(world, limit):
        yield name, replace(state, world=changed)
    for n in (0, 1):
        links = tuple(is_up != (m == n) for m, is_up in enumerate(world.links))
        yield f"the links are {links}", replace(state, world=replace(world, links=links))
    files = {"its file": (world.last_heard, state.memory), "no file": ((None, None), NOTHING)}
    for name, (heard, memory) in (
        files | ({"an image": state.image} if state.image else {})
    ).items():
        fresh = replace(
            world, last_heard=heard, served=None, has_witnessed=False, has_seen_rival=False
        )
        yield f"a start with {name}", replace(state, world=fresh, memory=memory, routes=None)
    if state.image is None and all(world.links):
        yield "an image is made", replace(state, image=(world.last_heard, state.memory))


def settled(state: State, path: tuple[str, ...]) -> State:
    """Let the gate hear what it can, and compare its choice with `expected`."""
    world = state.world
    reached = [n for n in (0, 1) if world.links[n]]
    heard = tuple(world.sites[n] if n in reached else world.last_heard[n] for n in (0, 1))
    world = replace(world, last_heard=heard)
    wanted = expected(world)
    reports = [world.sites[n].report(NAMES[n]) for n in reached]
    for order in (reports, reports[::-1]):
        gate = Gate(" ".join(NAMES), state.memory, state.routes)
        found = gate.hears(*order)
        assert found == ("" if wanted is None else NAMES[wanted]), f"wrong writers after {path}"
    memory = gate.cluster.memory
    followed = NAMES.index(gate.cluster.known.member.host) if gate.cluster.known else None
    sees_standby = any(world.sites[n].role == STANDBY for n in reached)
    is_unbroken = world.has_witnessed and wanted == world.served
    is_still_rival = world.has_seen_rival and followed == world.served
    sees_rival = wanted is not None and len(reached) == 2
    world = replace(
        world,
        served=followed,
        has_witnessed=wanted is not None and (sees_standby or is_unbroken),
        has_seen_rival=(sees_rival or is_still_rival) and not sees_standby,
    )
    routes = gate.table.routes if memory.is_following else None
    return replace(state, world=world, memory=memory, routes=routes)


def explore(limit: int) -> int:
    """Return the number of states with at most `limit` promotions and demotions."""
    start = settled(State(world=World(), memory=NOTHING, routes=None), ())
    queue: deque[tuple[State, tuple[str, ...]]] = deque([(start, ())])
    seen = set[object]()
    while queue:
        state, path = queue.popleft()
        for name, following in steps(state, limit):
            new = settled(following, (*path, name))
            remembered = [(one.given, one.report.register.seq) for one in new.memory.clusters]
            key = (new.world, new.image and new.image[0], *remembered, new.memory.seen_as_standbys)
            if key not in seen:
                seen.add(key)
                queue.append((new, (*path, name)))
    return len(seen)


@pytest.mark.slow
@pytest.mark.parametrize("limit", [2, pytest.param(4, marks=pytest.mark.exhaustive)])
def test_writers_go_where_the_operator_has_said(limit: int) -> None:
    assert explore(limit) > 100


@pytest.mark.slow
@pytest.mark.parametrize(
    ("name", "broken"),
    [
        ("replaces", lambda *_: False),
        ("_is_rehearsal", lambda *_: False),
        ("_is_confirmed", lambda *_: False),
        ("_is_confirmed", lambda *_: True),
        ("_awaited", lambda *_: ""),
        ("_may_stay", lambda *_: False),
        ("_may_stay", lambda following, *_: following.serves),
    ],
)
def test_the_model_finds_a_missing_rule(
    name: str, broken: Callable[..., bool], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(choice, name, broken)
    with pytest.raises(AssertionError, match="wrong writers"):
        explore(2)
