"""Tests whether a standby cluster's member finds that it can follow the upstream cluster, needs a
rewind, or needs a clone."""

import copy
from dataclasses import replace

import pytest

from pgregent.core.errors import Refused, Unavailable
from pgregent.core.types.observation import NEEDS_CLONE
from pgregent.core.types.register import Position
from pgregent.member.server.standby import divergence, upstream_host
from pgregent.member.server.standby.divergence import Comparison
from pgregent.postgres.wal.layout import CHECKPOINT_REDO, PAGE
from tests.member.server.standby.scripted import (
    SOURCE,
    Server,
    Site,
    extend,
    files_of,
    names,
    streaming,
)
from tests.operations.backups.restore.written_wal import SIZE

BOTH = replace(SOURCE, host="n1, n2")


async def compare(site: Site, previous: Comparison | None = None, hosts: str = "n1") -> Comparison:
    standby = site.standby
    cluster = replace(SOURCE, host=hosts)
    return await divergence.compare(
        standby.config, standby, cluster, SOURCE, previous or Comparison()
    )


def diverge(site: Site) -> int:
    """Give the standby WAL that a failover has discarded, and return where that begins."""
    fork = site.wal.end
    old = site.fail_over(2)
    old.commit(1)
    site.standby.take(old)
    site.write(2)
    return fork


async def test_a_standby_that_is_behind_can_follow(site: Site) -> None:
    end = Position(1, site.wal.end)
    expected = Comparison(diverged_at=0, end=end, replay_lsn=end.lsn)
    assert await compare(site) == expected
    site.write(2)
    assert await compare(site) == expected
    site.fail_over(2)
    assert await compare(site) == expected


async def test_another_cluster_is_refused(site: Site) -> None:
    site.primary.system_id = 2
    with pytest.raises(Refused, match="system identifier"):
        await compare(site)


async def test_nothing_is_concluded_while_recovery_reads(site: Site) -> None:
    diverge(site)
    site.standby.is_stuck = True
    first = await compare(site, Comparison(end=Position(1, 8)))
    assert first == Comparison(diverged_at=0, end=Position(1, 8), replay_lsn=site.standby.lsn)
    assert await compare(site, first) == replace(first, diverged_at=None)


@pytest.mark.parametrize(
    ("received", "replayed", "timeline", "is_compared"),
    [(8, 8, 2, False), (0, 8, 2, True), (8, 0, 2, True), (8, 8, 1, True), (8, 8, None, True)],
)
async def test_only_progress_on_the_newest_timeline_shows_that_a_standby_follows(
    site: Site, received: int, replayed: int, timeline: int | None, is_compared: bool
) -> None:
    fork, lsn = diverge(site), site.standby.lsn
    site.standby.receiver = timeline and streaming(timeline)
    previous = Comparison(end=Position(1, lsn - received), replay_lsn=lsn - replayed)
    found = await compare(site, previous)
    assert (found.diverged_at, found.wal_removed) == (fork if is_compared else 0, False)


async def test_the_wal_of_a_standby_that_has_everything_is_not_read(site: Site) -> None:
    site.standby.receiver = streaming()
    site.primary.files = dict.fromkeys(site.primary.files, b"x" * SIZE)
    assert (await compare(site)).diverged_at == 0


@pytest.mark.parametrize(
    ("hosts", "in_recovery", "no_primary"),
    [("n1", True, False), ("n1,n1", False, False), ("n1,n1", True, True)],
)
async def test_nothing_is_rewound_while_the_upstream_cluster_has_no_primary(
    site: Site, hosts: str, in_recovery: bool, no_primary: bool
) -> None:
    fork = diverge(site)
    site.primary.in_recovery = in_recovery
    found = await compare(site, hosts=hosts)
    assert (found.no_primary, found.diverged_at) == (no_primary, 0 if no_primary else fork)


async def test_an_upstream_standby_that_has_not_passed_the_fork_is_just_lagging(site: Site) -> None:
    site.standby.take(extend(site.wal.fork(2), 1))
    site.primary.in_recovery = True
    assert (await compare(site)).diverged_at == 0
    site.primary.in_recovery = False
    assert (await compare(site)).diverged_at == site.wal.end


async def test_two_promotions_to_one_timeline_need_a_clone(site: Site) -> None:
    site.standby.take(extend(site.wal.fork(2), 1))
    site.write(1)
    site.fail_over(2)
    assert (await compare(site)).diverged_at == NEEDS_CLONE


@pytest.mark.parametrize("ends_with_switch", [True, False])
@pytest.mark.parametrize("upstream_segment", [1, 3])
async def test_different_wal_on_one_timeline_needs_a_clone_if_both_still_have_it(
    site: Site, monkeypatch: pytest.MonkeyPatch, ends_with_switch: bool, upstream_segment: int
) -> None:
    monkeypatch.setattr(divergence, "COMPARED_BYTES", 200)
    site.wal.filler(1000)
    ours = copy.deepcopy(site.wal)
    ours.commit(1)
    site.wal.commit(2)
    if ends_with_switch:
        ours.switch()
    site.standby.take(ours)
    site.write(upstream_segment)
    assert (await compare(site)).diverged_at == NEEDS_CLONE
    [name] = names(1, 1)
    theirs = site.primary.files.pop(name)
    assert (await compare(site)).diverged_at == 0
    site.primary.files[name] = theirs
    (site.standby.pg_wal / name).unlink()
    assert (await compare(site)).diverged_at == 0


async def test_wal_that_the_upstream_has_not_written_yet_is_not_compared(site: Site) -> None:
    site.standby.take(extend(copy.deepcopy(site.wal), 2))
    found = await compare(site)
    assert (found.diverged_at, found.wal_removed) == (0, False)


@pytest.mark.parametrize(
    ("place", "differs", "expected"),
    [
        ("within", False, 0),
        ("within", True, NEEDS_CLONE),
        ("across", True, 0),
        ("removed", True, 0),
    ],
)
async def test_the_last_checkpoint_shows_a_divergence_that_the_walreceiver_has_overwritten(
    site: Site, place: str, differs: bool, expected: int
) -> None:
    """A record that continues on the next page is not compared."""
    site.write(2)
    if place == "across":
        site.wal.filler(PAGE - site.wal.end % PAGE - 32)
    at = site.wal.filler(100)
    site.write(3)
    site.standby.take(site.wal)
    [name] = names(1, 2)
    (redo,) = CHECKPOINT_REDO.unpack_from(files_of(site.wal)[name], at % SIZE)
    site.standby.control.checkpoint_lsn, site.standby.control.redo_lsn = at, redo + differs
    if place == "removed":
        del site.primary.files[name]
    assert (await compare(site)).diverged_at == expected


async def test_a_checkpoint_after_the_fork_is_left_to_the_rewind(site: Site) -> None:
    fork = site.standby.control.checkpoint_lsn = diverge(site)
    site.standby.control.redo_lsn = 1
    assert (await compare(site)).diverged_at == fork


@pytest.mark.parametrize(
    ("first_kept", "received", "is_removed"), [(2, 0, False), (3, 0, True), (3, 8, False)]
)
async def test_removed_wal_is_found_unless_more_arrives(
    site: Site, first_kept: int, received: int, is_removed: bool
) -> None:
    site.wal.switch()
    site.standby.take(site.wal)
    site.write(4, first_kept=first_kept)
    previous = Comparison(end=Position(1, 2 * SIZE - received))
    assert (await compare(site, previous)).wal_removed is is_removed


async def test_an_idle_upstream_has_not_removed_the_segment_that_it_will_write_next(
    site: Site,
) -> None:
    site.wal.switch()
    for server in (site.primary, site.standby):
        server.take(site.wal)
    assert not (await compare(site)).wal_removed


@pytest.mark.parametrize(
    ("meanwhile", "expected"),
    [
        ("", 1),
        ("is kept", None),
        ("reads on", None),
        ("opens", None),
        ("restarts", None),
        ("is stopped", None),
    ],
)
async def test_a_starting_server_lacks_wal_only_if_it_keeps_waiting_for_a_removed_segment(
    site: Site, monkeypatch: pytest.MonkeyPatch, meanwhile: str, expected: int | None
) -> None:
    standby = site.standby
    site.write(9, first_kept=1 if meanwhile == "is kept" else 9)
    standby.postmaster = None if meanwhile == "is stopped" else 1

    def awaited(*_: object) -> int:
        standby.starting = meanwhile != "opens"
        standby.lsn += SIZE * (meanwhile == "reads on")
        if meanwhile == "restarts":
            standby.postmaster = 2
        return standby.lsn // SIZE

    monkeypatch.setattr(divergence, "AWAITED_CHECK_INTERVAL", 0.0)
    monkeypatch.setattr(divergence.end_of_wal, "awaited_segment", awaited)
    assert await divergence.awaited_removed_segment(standby.config, standby, SOURCE) == expected


async def test_the_open_files_of_a_server_that_has_started_are_not_listed(
    site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    standby = site.standby
    standby.postmaster = 1
    standby.starting = False
    listings: list[object] = []
    monkeypatch.setattr(divergence.end_of_wal, "awaited_segment", lambda *_: listings.append(1))
    assert await divergence.awaited_segment(standby.config, standby) is None
    assert not listings


@pytest.mark.parametrize(
    ("second", "chosen"),
    [
        (Server(lsn=5), "n2"),
        (Server(lsn=9, in_recovery=True), "n2"),
        (Server(lsn=5, in_recovery=True), "n1"),
        (Server(lsn=5, timeline=2, in_recovery=True), "n2"),
        (Server(is_down=True), "n1"),
    ],
)
async def test_of_several_hosts_the_primary_is_chosen_or_else_the_standby_with_the_most_wal(
    site: Site, second: Server, chosen: str
) -> None:
    site.hosts = {"n1": Server(lsn=7, in_recovery=True), "n2": second}
    assert (await upstream_host.choose(site.standby.config, BOTH)).host == chosen
    site.hosts["n1"].is_down, site.hosts["n2"] = True, Server(is_down=True)
    with pytest.raises(Unavailable, match="it is down"):
        await upstream_host.choose(site.standby.config, BOTH)


def test_one_port_may_stand_for_all_hosts() -> None:
    assert upstream_host.each_host("a, b", "1") == [("a", "1"), ("b", "1")]
    assert upstream_host.each_host("a,b", "1,2") == [("a", "1"), ("b", "2")]
