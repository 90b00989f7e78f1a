"""A machine restored from a snapshot, or a disk that lost what it had synced: the log is shorter
than it was, and the member still has its identity."""

from dataclasses import replace

import pytest

from tests.sim.fake_postgres import Server
from tests.sim.port import Port
from tests.sim.world import Work
from tests.stories.story import Story
from tests.stories.test_accepted_loss import ask


@pytest.mark.parametrize("seed", range(1, 6))
def test_a_restored_standby_does_not_vote_for_what_it_had(seed: int) -> None:
    """It alone had confirmed the newest commits of n1, whose host is gone."""
    story = Story(seed=seed)
    snapshot = story["n2"].snapshot()
    story.run(1.0)
    story.block("sql", "n1", "n3")
    story.run(0.2)
    story.acknowledges("n1")
    story.run(0.7)
    story["n1"].kill()
    story["n2"].restore(snapshot)
    story.heal()
    story["n2"].start_agent()
    story.run(20.0)
    assert not any(map(story.serves, ("n2", "n3")))
    story["n1"].start_agent()
    story.well(60)


@pytest.mark.parametrize("seed", range(1, 6))
def test_a_restored_primary_does_not_start_behind_its_standby(seed: int) -> None:
    """Nobody else runs when it starts, and it knows only from the DCS what n2 had."""
    story = Story(2, seed=seed)
    snapshot = story["n1"].snapshot()
    story.run(6.0)
    for name in ("n1", "n2"):
        story[name].kill()
    story["n1"].restore(snapshot)
    story["n1"].start_agent()
    story.run(10.0)
    assert not story.serves("n1")
    story["n2"].start_agent()
    story.primary_is("n2", within=20.0)
    story.well(60)


@pytest.mark.parametrize("seed", range(1, 6))
def test_a_restored_standby_learns_from_its_own_key_what_it_lacks(seed: int) -> None:
    """The primary has not reached the DCS since the snapshot, and its host is gone."""
    story = Story(2, seed=seed)
    story.block("dcs", "n1", "dcs")
    snapshot = story["n2"].snapshot()
    story.run(6.0)
    story["n1"].kill()
    story["n2"].restore(snapshot)
    story["n2"].start_agent()
    story.run(60.0)
    assert not story.serves("n2")
    story.heal()
    story["n1"].start_agent()
    story.well(60)


@pytest.mark.parametrize("seed", range(1, 13))
def test_a_restored_primary_that_is_cut_off_learns_in_the_dcs_what_it_lacks(seed: int) -> None:
    """Its standbys begin an election. It could win with its own vote alone."""
    story = Story(seed=seed)
    story.run(1.3 * (seed % 2))  # The standbys' keys may be older than the snapshot.
    snapshot = story["n1"].snapshot()
    story.run(1.0)
    story["n1"].restore(snapshot)
    story.isolate("n1", "peers", "sql")
    story.run(0.05 * seed)
    story["n1"].start_agent()
    story.until("a standby serves", lambda: story.serves("n2") or story.serves("n3"), 10.0)
    story.heal()
    story.well(60)


@pytest.mark.parametrize("seed", range(1, 6))
def test_a_restored_standby_streams_and_counts_again(seed: int) -> None:
    story = Story(2, seed=seed)
    snapshot = story["n2"].snapshot()
    story.run(2.0)
    story["n2"].restore(snapshot)
    story["n2"].start_agent()
    story.well()
    story["n1"].kill()
    story.primary_is("n2", within=3.0)


def test_an_ordinary_crash_takes_no_identity() -> None:
    """Of both at once: n1 starts again in place."""
    story = Story(2)
    before = story.register.primary
    for _ in range(3):
        story.run(3.0)
        for name in ("n1", "n2"):
            story[name].kill()
        for name in ("n1", "n2"):
            story[name].start_agent()
        story.well(60)
    assert story["n1"].store.incarnation == before


def test_a_restored_member_takes_no_identity_a_second_time() -> None:
    """What n2 was when its snapshot was made has been succeeded since; it is cloned once more."""
    story = Story()
    snapshot = story["n2"].snapshot()
    identities = [story["n2"].store.incarnation]
    for _ in range(2):
        story["n2"].restore(snapshot)
        story["n2"].lose_data(state_too=False)
        story["n2"].start_agent()
        story.well(60)
        identities.append(story["n2"].store.incarnation)
    assert len(set(identities)) == 3


@pytest.mark.parametrize("seed", range(1, 4))
def test_a_restored_primary_that_hears_the_others_first(seed: int) -> None:
    """All start at once, so that the next agents of the others are heard before the DCS is read:
    what it shows of those before them counts all the same."""
    story = Story(seed=seed)
    snapshot = story["n1"].snapshot()
    story.run(6.0)
    for name in ("n1", "n2", "n3"):
        story[name].kill()
    story["n1"].restore(snapshot)
    for name in ("n1", "n2", "n3"):
        story[name].start_agent()
    story.well(60)
    assert story.register.term > 1


@pytest.mark.parametrize("seed", range(1, 4))
def test_a_vote_within_a_record_takes_nothing_from_the_former_primary(
    monkeypatch: pytest.MonkeyPatch, seed: int
) -> None:
    """A flushed position may lie within a record, and the next timeline begins before that record:
    what its writer has there says nothing of the log of the primary before."""
    seal = Port.seal

    def within_a_record(self: Port, round_: int, names: str) -> Work:
        sealed = yield from seal(self, round_, names)
        end = replace(sealed.position, lsn=sealed.position.lsn + 4000)
        return replace(sealed, position=end)

    story = Story(seed=seed, clients=False)
    monkeypatch.setattr(Port, "seal", within_a_record)
    story["n1"].kill()
    story.until("one is appointed", lambda: story.register.term > 1, 5.0)
    monkeypatch.undo()
    # So that the rule of n1 stays listed.
    story.dcs.away = True
    winner = story.register.primary.name
    other = "n3" if winner == "n2" else "n2"
    story.until(
        "the other one streams its timeline",
        lambda: story[other].disk.position.timeline == story.register.term,
        10.0,
    )
    story.run(1.0)
    story[winner].kill()
    story.heal()
    story["n1"].start_agent()
    story.until("one serves", lambda: story.serves("n1") or story.serves(other), 20.0)
    assert story["n1"].store.incarnation.id == story.register.terms[0].writer.id


def recover_slowly(monkeypatch: pytest.MonkeyPatch, seconds: float) -> None:
    """Each start of a server takes so much longer."""
    booted = Server._booted  # pyright: ignore[reportPrivateUsage]

    def slowly(self: Server) -> None:
        self.world.call(seconds, self.proc, booted, self)

    monkeypatch.setattr(Server, "_booted", slowly)


@pytest.mark.parametrize("restored", [False, True])
@pytest.mark.parametrize("seed", range(1, 4))
def test_the_log_is_compared_also_if_the_first_start_fails(
    monkeypatch: pytest.MonkeyPatch, seed: int, restored: bool
) -> None:
    story = Story(2, seed=seed)
    snapshot = story["n1"].snapshot()
    story.run(6.0)
    for name in ("n1", "n2"):
        story[name].kill()
    if restored:
        story["n1"].restore(snapshot)
    recover_slowly(monkeypatch, 1.0)
    story["n1"].start_agent()
    story.until("its server starts", lambda: story["n1"].server is not None, 10.0)
    story["n1"].kill_server()
    story.run(30.0)
    assert story.serves("n1") != restored
    story["n2"].start_agent()
    story.well(60)


def test_the_loss_can_be_accepted_on_a_restored_primary_after_a_reboot() -> None:
    story = Story(2)
    snapshot = story["n1"].snapshot()
    story.run(6.0)
    story["n2"].kill()
    story["n1"].restore(snapshot)
    for _ in range(2):
        story["n1"].kill()
        story["n1"].start_agent()
        story.run(20.0)
        assert not story.serves("n1")
    ask(story, "n1")
    story.primary_is("n1", within=20.0)


@pytest.mark.parametrize("settings", [{}, {"nofailover": True}])
def test_a_long_recovery_after_a_power_cut_is_not_done_twice(
    monkeypatch: pytest.MonkeyPatch, settings: dict[str, bool]
) -> None:
    """Unless the primary may not be appointed again: then it starts in place, as it was."""
    story = Story(2)
    story.run(6.0)
    for name in ("n1", "n2"):
        story[name].kill()
    story["n1"].settings = replace(story["n1"].settings, **settings)
    recover_slowly(monkeypatch, 4.0)
    story["n1"].start_agent()
    story.primary_is("n1", within=10.0 if settings else 5.5)
    assert story.register.term == (1 if settings else 2)
    story["n2"].start_agent()
    story.well()


@pytest.mark.parametrize("recovery", [0.0, 7.0])
@pytest.mark.parametrize("seed", range(1, 4))
def test_no_standby_opens_after_a_power_cut(
    monkeypatch: pytest.MonkeyPatch, seed: int, recovery: float
) -> None:
    """A transaction with more than 64 subtransactions was open: PostgreSQL lets nobody into a
    standby before it hears from a primary that it has ended. Where recovery takes long, the others
    begin an election meanwhile, in which nobody can vote."""
    story = Story(seed=seed)
    story.run(6.0)
    for name in ("n1", "n2", "n3"):
        story[name].kill()
        story[name].disk.needed_lsn = story[name].disk.end + 1
    recover_slowly(monkeypatch, recovery)
    for name in ("n1", "n2", "n3"):
        story[name].start_agent()
    story.primary_is("n1", within=5.0 + 2.5 * recovery)
    monkeypatch.undo()
    story.well()
    assert story.register.term == 1


def test_a_former_primary_that_does_not_open_follows() -> None:
    """The same, where n1 alone had crashed, and another one has succeeded it."""
    story = Story()
    story["n1"].kill()
    story["n1"].disk.needed_lsn = story["n1"].disk.end + 1
    story.until("another serves", lambda: story.serves("n2") or story.serves("n3"), 5.0)
    story["n1"].start_agent()
    story.well()


def test_wal_that_was_flushed_and_not_replayed_shows_a_restored_primary() -> None:
    story = Story(2)
    server = story["n2"].server
    assert server is not None
    server.blocked = True
    story.run(0.5)
    snapshot = story["n1"].snapshot()
    story.acknowledges("n1")
    story.run(1.0)
    story.isolate("n2", "dcs")  # So that it cannot take over before n1 is back.
    story["n1"].restore(snapshot)
    story["n1"].start_agent()
    story.run(8.0)
    story.heal()
    story.well(60)
