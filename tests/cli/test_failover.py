"""Tests what `pgregent failover` reports when it does not succeed, against a mock agent."""

import json
import threading
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

import pytest
from click.testing import CliRunner, Result

from pgregent.cli.main import main
from pgregent.common.messages.signing import RUNNING_WORK, SETUP, UNLOGGED_TABLES
from tests.rigs.api.statuses import completed, status_json
from tests.rigs.cli.refusals import assert_names

FILE = """\
scope: demo
name: n1
local: {{path: {place}/dcs.sqlite}}
restapi: {{listen: "127.0.0.1:{port}"}}
postgresql:
  listen: 127.0.0.1:5432
  data_dir: {place}/data
  authentication:
    superuser: {{username: postgres, password: one}}
    replication: {{username: replicator, password: two}}
"""
WRITABLE = status_json()["verdict"]
ELECTING: dict[str, Any] = {
    **status_json(verdict=WRITABLE | {"condition": "no_primary"}),
    "name": "n1",
    "primary": "n2",
    "serving": False,
    "term": 3,
    "register": {"seq": 7, "round": 4, "term": 3, "electing": True},
    "why": "an election is in progress (round 4): n2 is gone",
    "succession": "no standby could take over from n2: a failover needs 2 of n1, n3 to be running",
    "members": [],
}


SERVING = {
    **ELECTING,
    "primary": "n1",
    "serving": True,
    "verdict": WRITABLE,
    "register": {"seq": 7, "round": 4, "term": 3},
    "members": [{"name": "n1", "why": "it is the primary", "problems": [], "api_url": ""}],
}


class Agent(ThreadingHTTPServer):
    """Returns the given statuses in order, and repeats the last one. Counts requests to act."""

    statuses: list[Any]
    polls = requests = 0
    answer: tuple[int, Any] = 202, {"begun": True}

    def monotonic(self) -> float:
        """A clock for the command that advances only when the command asks for a status."""
        return 0.1 * self.polls


@pytest.fixture(autouse=True)
def _poll_without_pauses(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("pgregent.operations.client.switchover._POLL_S", 0.0)


class Handler(BaseHTTPRequestHandler):
    server: Agent

    def do_GET(self) -> None:
        self.server.polls += 1
        statuses = self.server.statuses
        self._answer(200, completed(statuses.pop(0) if len(statuses) > 1 else statuses[0]))

    def do_POST(self) -> None:
        if self.path == SETUP:
            self._answer(404, {})
            return
        self.server.requests += self.path not in (UNLOGGED_TABLES, RUNNING_WORK)
        self._answer(*self.server.answer)

    def _answer(self, code: int, document: Any) -> None:
        body = json.dumps(document).encode()
        self.send_response(code)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, format: str, *args: object) -> None:
        pass


@pytest.fixture
def agent() -> Iterator[Agent]:
    with Agent(("127.0.0.1", 0), Handler) as server:
        thread = threading.Thread(target=server.serve_forever, args=(0.02,))
        thread.start()
        yield server
        server.shutdown()
        thread.join()


def failover(agent: Agent, place: Path, *statuses: Any, command: str = "failover") -> Result:
    """Fail over to n3 while the agent reports these statuses."""
    agent.statuses = list(statuses)
    file = place / "agent.yml"
    file.write_text(FILE.format(place=place, port=agent.server_port))
    return CliRunner().invoke(main, [command, "-c", str(file), "--candidate", "n3", "--force"])


@pytest.mark.parametrize("status", [ELECTING, {**ELECTING, "primary": None, "register": None}])
def test_there_is_no_primary(agent: Agent, place: Path, status: Any):
    result = failover(agent, place, status)
    assert (result.exit_code, agent.requests) == (1, 0), result.output
    assert_names(result.stderr, status["why"], status["succession"])


@pytest.mark.parametrize("command", ["failover", "switchover"])
def test_a_silent_primary_is_not_asked_to_hand_over(agent: Agent, place: Path, command: str):
    silent = {
        **ELECTING,
        "verdict": WRITABLE | {"condition": "unknown", "code": "waiting_for_primary"},
        "register": {"seq": 7, "round": 4, "term": 3},
        "why": "n2, the primary of term 3, sends no heartbeats",
        "succession": "a primary is replaced after 600.0 s of silence; lower the timeout",
    }
    result = failover(agent, place, silent, command=command)
    assert (result.exit_code, agent.requests) == (1, 0), result.output
    assert_names(result.stderr, silent["why"], silent["succession"])


def test_the_primary_cancels_the_switchover(agent: Agent, place: Path):
    in_progress = {**SERVING, "switchover": True}
    # The first requests discover the members and the primary.
    cancelled = {**SERVING, "switchovers_ended": 1, "switchover_failure": "n3 was shut down"}
    result = failover(agent, place, SERVING, SERVING, SERVING, in_progress, cancelled)
    assert (result.exit_code, agent.requests) == (1, 1), result.output
    assert_names(result.stderr, "switchover: n1 ", cancelled["switchover_failure"])


@pytest.mark.parametrize("work", ["checkpoint", "replay", "stalled replay", "none"])
def test_the_timeout_does_not_count_the_work_of_a_large_database(
    agent: Agent, place: Path, monkeypatch: pytest.MonkeyPatch, work: str
):
    monkeypatch.setattr("pgregent.operations.client.follow.time", agent)
    monkeypatch.setattr("pgregent.operations.client.switchover._TIMEOUT_S", 0.4)
    replayed = {"replay": range(1, 13), "stalled replay": [1] * 12}.get(work, [0] * 12)
    reports = (
        {"under_way": work == "checkpoint", "rewinding": False, "replayed": lsn} for lsn in replayed
    )
    waiting = ({**SERVING, "switchover": True, "work": report} for report in reports)
    after = {**SERVING, "primary": "n3", "term": 4}
    result = failover(agent, place, SERVING, SERVING, SERVING, *waiting, after)
    assert result.exit_code == (0 if work in ("checkpoint", "replay") else 1), result.output


@pytest.mark.parametrize("standby", ["candidate", "rewinding", "nofailover"])
def test_the_work_of_a_standby_counts_only_if_it_can_become_primary(
    agent: Agent, place: Path, monkeypatch: pytest.MonkeyPatch, standby: str
):
    monkeypatch.setattr("pgregent.operations.client.follow.time", agent)
    monkeypatch.setattr("pgregent.operations.client.switchover._TIMEOUT_S", 0.3)
    work = {"under_way": True, "rewinding": standby == "rewinding", "replayed": 0}
    waiting = {**ELECTING, "tags": {"nofailover": standby == "nofailover"}, "work": work}
    after = {**SERVING, "primary": "n3", "term": 4}
    result = failover(agent, place, SERVING, SERVING, SERVING, *[waiting] * 10, after)
    assert result.exit_code == (0 if standby == "candidate" else 1), result.output


@pytest.mark.parametrize("recovers", [False, True])
def test_the_new_primary_has_to_commit(
    agent: Agent, place: Path, monkeypatch: pytest.MonkeyPatch, recovers: bool
):
    monkeypatch.setattr("pgregent.operations.client.follow.time", agent)
    monkeypatch.setattr("pgregent.operations.client.follow._COMMITS_S", 0.1)
    after = {**SERVING, "primary": "n3", "term": 4}
    verdict = {"code": "waiting_for_standby", "reason": "no standby", "remedy": "bring back n1"}
    blocked = {**after, "verdict": {"condition": "commits_blocked", **verdict}}
    result = failover(
        agent, place, *[SERVING] * 3, blocked, blocked, after if recovers else blocked
    )
    assert result.exit_code == (0 if recovers else 1), result.output
    if not recovers:
        assert_names(result.stderr, "n3", *verdict.values())


def test_another_member_became_primary(agent: Agent, place: Path):
    after = {**SERVING, "primary": "n2", "term": 4}
    result = failover(agent, place, SERVING, SERVING, after)
    assert (result.exit_code, agent.requests) == (1, 1), result.output
    assert_names(result.stderr, "switchover: n2 ", "n3")


def test_a_primary_that_is_elected_again_has_not_switched_over(agent: Agent, place: Path):
    agent.statuses = [SERVING, SERVING, {**SERVING, "term": 4}]
    (file := place / "agent.yml").write_text(FILE.format(place=place, port=agent.server_port))
    options = ["-c", str(file), "--skip-warmup", "--force"]
    result = CliRunner().invoke(main, ["switchover", *options])
    assert (result.exit_code, agent.requests) == (1, 1), result.output


def test_the_primary_address_is_unknown(agent: Agent, place: Path):
    result = failover(agent, place, {**SERVING, "primary": "n2"})
    assert (result.exit_code, agent.requests) == (1, 0), result.output
    assert "agent n2: " in result.stderr


@pytest.mark.parametrize("code", [{}, {"code": "stale_request"}], ids=["none", "some"])
def test_the_code_of_an_agents_refusal_is_shown(agent: Agent, place: Path, code: dict[str, str]):
    agent.answer = 409, {"error": "no", **code}
    result = failover(agent, place, SERVING)
    assert result.exit_code == 2, result.output
    assert result.stderr.endswith("n1: no [stale_request]\n" if code else "n1: no\n")
