"""Tests which clones the scenario and the chaos test accept, and how they learn of them."""

import json
from pathlib import Path

import pytest

from tests.rigs.cluster.checkers.clones import (
    INTERRUPTED_REWIND,
    REINIT,
    Cause,
    Clone,
    CloneBegan,
    Entry,
    Fault,
    Followed,
    Healed,
    Recovered,
    RewindBegan,
    judge,
    needless,
    totals,
)
from tests.rigs.cluster.clone_journal import CloneJournal

CLONE = CloneBegan("a", "reinitialization was requested")
REWIND, FOLLOWED, ASKED = RewindBegan("a", "b"), Followed("a"), Cause("a", REINIT)
OWN, SOURCE, THIRD = (Fault(frozenset(host)) for host in "abc")
NETWORK = Fault(None)


@pytest.mark.parametrize(
    ("journal", "causes"),
    [
        ([REWIND, OWN, FOLLOWED], []),
        ([CLONE], [""]),
        ([ASKED, CLONE], [REINIT]),
        ([CLONE, ASKED], [REINIT]),
        ([ASKED, CLONE, CLONE, FOLLOWED], [REINIT]),
        ([ASKED, CLONE, FOLLOWED, CLONE], [REINIT, ""]),
        ([Cause("b", REINIT), CLONE], [""]),
        ([ASKED, Recovered(), CLONE], [""]),
        ([OWN, CLONE], [""]),
        ([REWIND, CLONE], [""]),
        ([REWIND, OWN, Healed(OWN), CLONE], [INTERRUPTED_REWIND]),
        ([REWIND, SOURCE, CLONE], [INTERRUPTED_REWIND]),
        ([NETWORK, REWIND, Healed(NETWORK), CLONE], [INTERRUPTED_REWIND]),
        ([RewindBegan("a", ""), THIRD, CLONE], [INTERRUPTED_REWIND]),
        ([REWIND, THIRD, CLONE], [""]),
        ([OWN, Healed(OWN), REWIND, CLONE], [""]),
        ([REWIND, FOLLOWED, OWN, CLONE], [""]),
        ([REWIND, CLONE, OWN], [""]),
        ([REWIND, OWN, Healed(OWN), FOLLOWED, CLONE], [""]),
        ([REWIND, OWN, Healed(OWN), REWIND, CLONE], [""]),
        ([ASKED, REWIND, OWN, CLONE, FOLLOWED, CLONE], [INTERRUPTED_REWIND, REINIT]),
    ],
)
def test_a_clone_needs_a_cause_of_its_own(journal: list[Entry], causes: list[str]) -> None:
    assert [clone.cause for clone in judge([*journal, Recovered()])] == causes


def test_the_totals_have_the_causes_and_a_needless_clone_quotes_its_agent() -> None:
    clones = [Clone("a", "", REINIT), Clone("b", "it is unusable"), Clone("c", "", REINIT)]
    assert totals(clones) == "3 clones (reinit: 2, NEEDLESS: 1)"
    assert totals([]) == "0 clones"
    (text,) = needless(clones)
    assert text.startswith("b ") and "it is unusable" in text


def test_the_journal_orders_the_agents_events_and_the_faults(tmp_path: Path) -> None:
    journal = CloneJournal()
    journal.data_dirs = {name: tmp_path / name for name in "abc"}
    file = tmp_path / "a.pgregent" / "events.jsonl"
    file.parent.mkdir()

    def log(at: int, event: str, how: str, why: str = "") -> None:
        with file.open("a") as lines:
            print(
                json.dumps({"v": 1, "ts": at, "event": event, "why": why, "how": how}), file=lines
            )

    for at, (host, cause) in enumerate((("b", INTERRUPTED_REWIND), ("c", ""))):
        log(at, "rejoin", "rewind", "it has diverged from the primary; rewinding from b")
        with journal.fault([host]):
            file.rename(file.with_name("events.old.jsonl"))
            file.write_text('{"v": 1, "ts": 0, "ev')
        log(at, "rejoin", "clone", "it is unusable")
        log(at, "follow", "follow")
        assert journal.recovered() == [Clone("a", "it is unusable", cause)]
    assert not journal.recovered() and len(journal.clones) == 2
