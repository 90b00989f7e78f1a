"""Tests which promotion `pgregent dcs restore --accept-loss` requests after it has restored the
register, and when it gives up."""

from collections.abc import Mapping
from typing import Any

import pytest

from pgregent.common.client.replies import NoAnswer
from pgregent.common.client.statuses import Statuses
from pgregent.common.messages.request import Started
from pgregent.core.codec import plain
from pgregent.core.errors import Unavailable
from pgregent.core.types.register import Incarnation, Register, SyncSet
from pgregent.operations.client import lost_register
from pgregent.operations.client.lost_register import PrimarySearch, recreate_register
from pgregent.operations.client.output import Steps
from pgregent.operations.client.target import Target
from tests.rigs.api.statuses import status_with

N1, N2, N3 = (Incarnation(name=name, id=f"id-{name}") for name in ("n1", "n2", "n3"))
ALONE = SyncSet(primary=N1, k=0, members=())
ANY_1 = SyncSet(primary=N1, k=1, members=(N2, N3))
ASYNCHRONOUS = SyncSet(primary=N1, k=0, members=(N2, N3), lease=20.0)
LAG = "failover is blocked: the standbys lack 9 bytes; run `pgregent failover --accept-loss`"
BARRED = {"refusal_code": "not_eligible"}
PROMOTE_N2 = "`pgregent failover --candidate n2 --accept-loss`"


def status(me: Incarnation, sync_set: SyncSet, **changed: Any) -> dict[str, Any]:
    """The status of a standby whose primary n1 is missing; `changed` replaces fields anywhere."""
    register = Register(
        seq=7,
        round=7,
        term=1,
        primary=N1,
        sync_sets=(sync_set,),
        electing=False,
        system_id="1",
        terms=(),
    )
    own = {"name": me.name, "incarnation": me.id, "state": "running", "serving": False, "why": ""}
    loss = {"refusal": "", "under_way": False, "given_up": "", "timeline": 1, "lsn": "0/9"}
    loss |= {"refusal_code": "", "given_up_code": "", "is_needed": False}
    loss |= {"missing": [{"name": "n1"}]}
    return {
        "name": me.name,
        "register": plain(register),
        "primary": "n1",
        "standby_leader": None,
        "tags": {},
        "term": 1,
        "serving": True,  # As n1 last reported.
        "paused": changed.get("paused", False),
        "dcs": {"lost": ""},
        "verdict": {"condition": "no_primary"},
        "members": [{key: changed.get(key, value) for key, value in own.items()}],
        "loss": {key: changed.get(key, value) for key, value in loss.items()},
    }


class Agents:
    """Agents whose statuses never change, and a clock that only `sleep` advances."""

    def __init__(self) -> None:
        self.now = 0.0
        self.statuses: dict[str, Any] = {}
        self.asked: list[str] = []

    def monotonic(self) -> float:
        return self.now

    def sleep(self, seconds: float) -> None:
        self.now += seconds

    def poll(self, _target: Target) -> Statuses:
        return Statuses({name: status_with(**one) for name, one in self.statuses.items()})

    def call(self, name: str, *_request: object) -> Started:
        self.asked.append(name)
        return Started()

    def failure(self, *statuses: Mapping[str, Any], given_up: tuple[str, ...] = ("n1",)) -> str:
        self.statuses = {s["name"]: s for s in statuses}
        with pytest.raises(Unavailable) as caught:
            PrimarySearch(
                Target(scope="demo", origin="test", agents={}, key=bytes), given_up, Steps()
            ).run()
        return str(caught.value)


@pytest.fixture
def agents(monkeypatch: pytest.MonkeyPatch) -> Agents:
    found = Agents()
    monkeypatch.setattr("pgregent.operations.client.output.time", found)
    monkeypatch.setattr("pgregent.operations.client.follow.time", found)
    monkeypatch.setattr(lost_register, "time", found)
    monkeypatch.setattr(lost_register, "poll_agents", found.poll)
    monkeypatch.setattr(Target, "ask", staticmethod(found.call))
    return found


def test_an_agent_that_has_not_read_the_dcs_has_restored_nothing(agents: Agents):
    target = Target(scope="demo", origin="test", agents={}, key=bytes)
    agents.statuses = {"n2": status(N2, ANY_1) | {"dcs": {"ok": False, "lost": ""}}}
    with pytest.raises(Unavailable):
        recreate_register(target, "n2", 7, Steps())
    agents.statuses["n2"]["dcs"]["ok"] = True
    recreate_register(target, "n2", 7, Steps())


@pytest.mark.parametrize(("sync_set", "why"), [(ALONE, ""), (ASYNCHRONOUS, LAG)])
def test_the_member_with_the_most_wal_is_promoted(agents: Agents, sync_set: SyncSet, why: str):
    blocked = {"why": why, "is_needed": bool(why)}
    agents.failure(status(N2, sync_set, **blocked), status(N3, sync_set, **blocked, lsn="0/10"))
    assert set(agents.asked) == {"n3"}


@pytest.mark.parametrize(("is_needed", "why"), [(True, "reworded"), (False, LAG)])
def test_the_agent_tells_whether_a_loss_is_needed(agents: Agents, is_needed: bool, why: str):
    agents.failure(*(status(n, ASYNCHRONOUS, why=why, is_needed=is_needed) for n in (N2, N3)))
    assert bool(agents.asked) == is_needed


def test_too_few_voters(agents: Agents):
    missing = [{"name": "n1"}, {"name": "n3"}]
    agents.failure(status(N2, ANY_1, missing=missing), given_up=("n1", "n3"))
    assert set(agents.asked) == {"n2"}


@pytest.mark.parametrize("sync_set", [ANY_1, ASYNCHRONOUS])
def test_an_election_is_not_overtaken(agents: Agents, sync_set: SyncSet):
    agents.failure(status(N2, sync_set), status(N3, sync_set))
    assert not agents.asked and agents.now > 60 + sync_set.lease


def test_the_old_primary_is_waited_for(agents: Agents):
    old = status(N1, ALONE, state="stopped", why="the last start failed")
    said = agents.failure(old, status(N2, ALONE, missing=[]), given_up=())
    assert old["members"][0]["why"] in said and not agents.asked


def test_a_member_that_vanishes_after_the_preview_is_not_given_up(agents: Agents):
    said = agents.failure(status(N2, ALONE, missing=[{"name": "n1"}, {"name": "n3"}]))
    assert "n3" in said and PROMOTE_N2 in said and not agents.asked


def test_a_member_that_returns_after_the_preview_is_not_given_up(agents: Agents):
    starting = "n3 cannot be promoted: PostgreSQL is not running"
    back = status(N3, ALONE, state="starting", lsn=None, refusal=starting, **BARRED)
    deaf = status(N2, ALONE, missing=[{"name": "n1"}, {"name": "n3"}])
    said = agents.failure(deaf, back, given_up=("n1", "n3"))
    assert not agents.asked and "n3" in said and PROMOTE_N2 in said


def test_an_ineligible_member_with_more_wal_is_not_passed_over(agents: Agents):
    why = "n3 cannot be promoted: tagged nofailover"
    tagged = status(N3, ALONE, lsn="1/0", refusal=why, **BARRED)
    said = agents.failure(status(N2, ALONE, refusal="n3 has more WAL"), tagged)
    assert tagged["loss"]["refusal"] in said and not agents.asked


@pytest.mark.parametrize(
    "why",
    [
        "election cancelled: n1 is healthy",
        "n1 was still alive 1 s ago: stop it, then run the command again",
    ],
)
def test_a_live_primarys_objection_stands(agents: Agents, why: str):
    said = agents.failure(status(N2, ALONE, given_up=why))
    assert why in said and PROMOTE_N2 in said and agents.asked == ["n2"]


@pytest.mark.parametrize(
    "code", ["still_running", "election_ended", "timed_out", "better_candidate", "newer", ""]
)
def test_a_canceled_promotion_is_not_repeated(agents: Agents, code: str):
    agents.failure(status(N2, ALONE, given_up="run the command again", given_up_code=code))
    assert agents.asked == ["n2"]


def test_a_promotion_that_never_began_is_repeated(agents: Agents):
    agents.failure(status(N2, ALONE, given_up="reworded", given_up_code="state_changed"))
    assert len(agents.asked) > 1


def test_a_better_candidate_is_promoted_instead(agents: Agents, monkeypatch: pytest.MonkeyPatch):
    def vote(_target: Target, name: str, *_request: object) -> Started:
        agents.asked.append(name)
        agents.statuses["n2"] = status(N2, ALONE, given_up="n3", given_up_code="better_candidate")
        agents.statuses["n3"] = status(N3, ALONE, lsn="1/0")
        return Started()

    monkeypatch.setattr(Target, "ask", vote)
    agents.failure(status(N2, ALONE), status(N3, ALONE))
    assert agents.asked == ["n2", "n3"]


def test_a_request_without_answer_is_not_repeated(agents: Agents, monkeypatch: pytest.MonkeyPatch):
    def lose(_target: Target, name: str, *_request: object) -> None:
        agents.asked.append(name)
        raise NoAnswer(name, "timed out")

    monkeypatch.setattr(Target, "ask", lose)
    agents.failure(status(N2, ALONE))
    assert agents.asked == ["n2"]


def test_a_paused_cluster_is_reported_early(agents: Agents):
    said = agents.failure(status(N2, ANY_1, paused=True), status(N3, ANY_1, paused=True))
    assert "run `pgregent resume`" in said and agents.now < 15


def test_a_primary_whose_commits_are_blocked_is_no_success(agents: Agents):
    verdict = {"condition": "commits_blocked", "reason": "no standby streams", "remedy": ""}
    blocked = status(N1, ANY_1, serving=True) | {"verdict": verdict}
    assert "synchronous_mode_strict" in agents.failure(blocked)
