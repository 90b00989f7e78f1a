"""The table of operations, their checks and the ways to ask, on one real cluster of `up`.

A refused request must leave every server running. tests/releases/test_check_releases.py has the
rows for the previous release.
"""

import os
import signal
from collections.abc import Callable, Generator, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager, contextmanager
from dataclasses import asdict
from functools import partial
from pathlib import Path
from typing import Any

import pytest
import yaml

from pgregent.common.messages.operations import ReinitializeMember, RestartServer
from pgregent.operations.client.target import poll_agents
from pgregent.operations.rolling.restart import restart_members
from tests.rigs.cluster.cluster import Cluster
from tests.rigs.cluster.faults import some
from tests.rigs.cluster.sickness import unable_to_fork
from tests.rigs.cluster.ways_to_ask import (
    by_call,
    by_command,
    by_page,
    by_prompt,
    by_rest,
    expired_password,
    missing_library,
    post_to_page,
    send,
    situation,
    soon,
    target_of,
)
from tests.rigs.waiting import LIMIT_S, until

Way = Callable[[Cluster, str], str]
"""Asks for an operation on a member, and returns the code of the refusal."""
Fault = Callable[[Cluster, str], AbstractContextManager[None]]


@pytest.fixture(scope="module")
def shared(bin_dir: Path) -> Iterator[Cluster]:
    with Cluster(bin_dir) as found:
        yield found


@pytest.fixture
def cluster(shared: Cluster) -> Cluster:
    shared.wait_healthy()
    return shared


def postmasters(cluster: Cluster) -> dict[str, int]:
    return {name: cluster.postmaster(name) for name in cluster.members}


def other(cluster: Cluster, member: str) -> str:
    return next(name for name in cluster.members if name != member)


def member_with(cluster: Cluster, role: str) -> str:
    return cluster.primary() if role == "primary" else cluster.standbys()[0]


def restart_as_chart(cluster: Cluster, member: str) -> str:
    """Make the call of the chart's update Job."""
    target = target_of(cluster)
    arguments = (target, poll_agents(target), [member], {member: {}}, LIMIT_S)
    return by_call(partial(restart_members, *arguments, terminate=False, trial=True))


def restart_by_request(cluster: Cluster, member: str, **options: Any) -> str:
    request = RestartServer(started_at=cluster.status(member)["started_at"], **options)
    return by_call(lambda: target_of(cluster).ask(member, request, LIMIT_S))


def refusal_when_due(cluster: Cluster, member: str, path: str, **body: object) -> str:
    """Schedule an operation, and return the text of the event with which it is refused."""
    mark = cluster.events.mark()
    assert by_rest(cluster, member, "POST", path, **body) == ""
    return cluster.events.wait_named("refused", mark, member=member).body["why"]


def restart_by_schedule(cluster: Cluster, member: str) -> str:
    why = refusal_when_due(cluster, member, "/restart", schedule=soon(2))
    return why.partition("(")[2].partition(")")[0]


RESTART: dict[str, Way] = {
    "command": lambda c, member: by_command(c, "restart", member),
    "page": lambda c, member: by_page(c, other(c, member), "restart", member),
    "chart": restart_as_chart,
    "signed request": partial(restart_by_request, trial=True),
    "Patroni's route": lambda c, member: by_rest(c, member, "POST", "/restart"),
    "schedule": restart_by_schedule,
}
RESTART_WITH_OVERRIDE: dict[str, Way] = {
    "command": lambda c, member: by_command(c, "restart", member, "--no-trial"),
    "page": lambda c, member: by_page(c, other(c, member), "restart", member, no_trial=True),
}
REINITIALIZE: dict[str, Way] = {
    "command": lambda c, member: by_command(c, "reinit", member),
    "page": lambda c, member: by_page(c, other(c, member), "reinitialize", member),
    "Patroni's route": lambda c, member: by_rest(c, member, "POST", "/reinitialize"),
}
SWITCH_OVER: dict[str, Way] = {
    "command": lambda c, member: by_command(c, "switchover", "--candidate", member),
    "failover": lambda c, member: by_command(c, "failover", "--candidate", member),
    "page": lambda c, member: by_page(c, member, "switchover", member),
    "Patroni's route": lambda c, member: by_rest(
        c, member, "POST", "/switchover", leader=c.primary(), candidate=member
    ),
}


@contextmanager
def no_fault(_cluster: Cluster, _member: str) -> Generator[None]:
    yield


@contextmanager
def tagged_nofailover(cluster: Cluster, member: str) -> Generator[None]:
    file = cluster.dir / "nodes" / member / "agent.yml"
    before = file.read_text()
    primary = cluster.primary()
    file.write_text(yaml.safe_dump(yaml.safe_load(before) | {"tags": {"nofailover": True}}))
    try:
        assert by_command(cluster, "reload", member) == ""
        until("the primary knows", lambda: member not in cluster.status(primary)["candidates"])
        yield
    finally:
        file.write_text(before)
        assert by_command(cluster, "reload", member) == ""
        until("the primary knows", lambda: member in cluster.status(primary)["candidates"])


CHECKS: dict[str, tuple[dict[str, Way], str, Fault, set[str]]] = {
    "restart, trial start": (RESTART, "primary", missing_library, {"would_not_start"}),
    "restart, its standbys' logins": (RESTART, "primary", expired_password, {"login_failed"}),
    "restart, own login": (RESTART, "standby", expired_password, {"login_failed"}),
    "reinit, role": (REINITIALIZE, "primary", no_fault, {"is_primary"}),
    "switchover, candidate": (
        SWITCH_OVER,
        "standby",
        tagged_nofailover,
        {"no_candidate", "not_synchronous"},
    ),
}
"""The ways to ask, the member's role, the fault, and the codes of its refusal."""


@pytest.mark.parametrize(
    ("check", "way"), [(check, way) for check, row in CHECKS.items() for way in row[0]]
)
def test_each_way_to_ask_gets_the_refusal(cluster: Cluster, check: str, way: str) -> None:
    ways, role, fault, codes = CHECKS[check]
    member = member_with(cluster, role)
    before = postmasters(cluster)
    with fault(cluster, member):
        assert ways[way](cluster, member) in codes
    assert postmasters(cluster) == before


@pytest.mark.parametrize("way", RESTART)
def test_a_sound_member_is_restarted(cluster: Cluster, way: str) -> None:
    member = cluster.standbys()[0]
    before = cluster.postmaster(member)
    if way == "schedule":
        assert by_rest(cluster, member, "POST", "/restart", schedule=soon(2)) == ""
    else:
        assert RESTART[way](cluster, member) == ""
    cluster.wait_gone({before})


@pytest.mark.parametrize("action", ["restart", "switchover"])
def test_the_page_follows_an_operation_that_its_agent_lists(cluster: Cluster, action: str) -> None:
    member, page = cluster.standbys()
    asked = {"action": action, "member": member, "confirmed": asdict(situation(cluster, member))}
    begun = post_to_page(cluster, page, asked).expect_success().document

    def step() -> str:
        reply = post_to_page(cluster, page, {"action": "follow", "begun": begun})
        return reply.expect_success().document["step"]

    def last_outcome() -> tuple[str, str]:
        last = cluster.status(begun["operation"]["member"])["operations"][-1]
        return last["id"], last["outcome"]

    until("the page reports the end", lambda: not step())
    until("it is listed", lambda: last_outcome() == (begun["operation"]["id"], "succeeded"))
    cluster.wait_healthy()


def test_the_page_follows_only_its_own_kinds_of_operations(cluster: Cluster) -> None:
    member = cluster.standbys()[0]
    begun = {"operation": {"kind": "unknown", "member": member, "term": 1}}
    assert post_to_page(cluster, member, {"action": "follow", "begun": begun}).status == 400


@pytest.mark.parametrize("way", RESTART_WITH_OVERRIDE)
def test_the_trial_can_be_overridden(cluster: Cluster, way: str) -> None:
    member = cluster.standbys()[0]
    before = cluster.postmaster(member)
    with ThreadPoolExecutor() as pool:
        with missing_library(cluster, member):
            asking = pool.submit(RESTART_WITH_OVERRIDE[way], cluster, member)
            cluster.wait_gone({before})
        # The command reports a failure if a start came before the file was corrected.
        asking.exception()


def test_a_restart_that_repairs_a_server_is_not_refused(cluster: Cluster) -> None:
    member = cluster.standbys()[0]
    with unable_to_fork(cluster.postmaster(member)):
        reply = send(target_of(cluster), member, "POST", "/restart", {})
    assert reply.status == 200, reply


def test_restarts_that_are_scheduled_together_do_not_refuse_each_other(cluster: Cluster) -> None:
    before = postmasters(cluster)
    assert by_command(cluster, "restart", "--scheduled", soon(6)) == ""
    cluster.wait_gone(set(before.values()))


def test_a_refused_scheduled_switchover_leaves_an_event(cluster: Cluster) -> None:
    primary = cluster.primary()
    member = cluster.standbys()[0]
    with tagged_nofailover(cluster, member):
        asked = {"leader": primary, "candidate": member, "scheduled_at": soon(2)}
        assert member in refusal_when_due(cluster, primary, "/switchover", **asked)
    assert cluster.primary() == primary


def test_stopping_an_agent_is_never_refused(cluster: Cluster) -> None:
    member = cluster.standbys()[0]
    before = cluster.node(member)
    with missing_library(cluster, member):
        os.kill(agent := some(before.agent, "agent"), signal.SIGTERM)
        cluster.wait_gone({agent, some(before.postmaster, "postmaster")})
    assert cluster.cli("agent-restart", member).code == 0


def promote(cluster: Cluster, member: str) -> None:
    assert by_command(cluster, "switchover", "--candidate", member, "--skip-warmup") == ""
    cluster.wait_healthy()


@pytest.mark.parametrize("words", ["restart", "restart --scheduled 2099-01-01T03:00", "reinit"])
def test_a_prompt_counts_only_for_its_situation(cluster: Cluster, words: str) -> None:
    member, third = cluster.standbys()
    before = cluster.postmaster(member)
    # A new primary would refuse to be reinitialized anyway, so there only the term changes.
    meanwhile = partial(promote, cluster, third if words == "reinit" else member)
    assert by_prompt(cluster, meanwhile, *words.split(), member) == "state_changed"
    status = cluster.status(member)
    assert not (status["scheduled_restart"] or status["reinitializing"])
    assert cluster.postmaster(member) == before


def test_a_demotion_counts_only_for_its_situation(cluster: Cluster) -> None:
    member = cluster.standbys()[0]
    meanwhile = partial(promote, cluster, member)
    words = ("demote-cluster", "--restore-command", "false")
    assert by_prompt(cluster, meanwhile, *words) == "state_changed"
    assert cluster.primary() == member


def test_an_upstream_with_a_port_in_its_host_is_refused(cluster: Cluster) -> None:
    primary = cluster.primary()
    patch = {"standby_cluster": {"host": "127.0.0.1:1"}}
    on_page: dict[str, object] = {"action": "configure", "shown": {}, "patch": patch}
    assert cluster.cli("demote-cluster", "--host", "127.0.0.1:1", "--force").code == 2
    assert cluster.cli("edit-config", "-s", "standby_cluster.host=127.0.0.1:1", "--force").code == 2
    assert send(target_of(cluster), primary, "PATCH", "/config", patch).status == 422
    assert post_to_page(cluster, primary, on_page).status == 409
    assert cluster.primary() == primary


def test_a_confirmation_counts_only_for_its_situation(cluster: Cluster) -> None:
    member, third = cluster.standbys()
    seen = {name: situation(cluster, name) for name in (member, third)}
    promote(cluster, member)
    before = postmasters(cluster)
    own = next(one for one in cluster.status(third)["members"] if one["name"] == third)
    reinitialize = ReinitializeMember(incarnation=own["incarnation"], confirmed=seen[third])
    assert {
        by_page(cluster, third, "restart", member, seen[member]),
        by_page(cluster, third, "reinitialize", third, seen[third]),
        by_page(cluster, third, "switchover", third, seen[third]),
        restart_by_request(cluster, member, confirmed=seen[member]),
        by_call(lambda: target_of(cluster).ask(third, reinitialize)),
    } == {"state_changed"}
    assert postmasters(cluster) == before


def test_a_configuration_is_changed_only_from_the_values_that_were_shown(cluster: Cluster) -> None:
    primary = cluster.primary()

    def configure(shown: str, parameters: dict[str, str]) -> str:
        before, patch = (
            {"postgresql": {"parameters": p}} for p in ({"work_mem": shown}, parameters)
        )
        body: dict[str, object] = {"action": "configure", "shown": before, "patch": patch}
        return post_to_page(cluster, primary, body).code

    assert by_command(cluster, "edit-config", "--pg", "work_mem=5MB") == ""
    assert configure("4MB", {"work_mem": "6MB"}) == "config_changed"
    assert configure("4MB", {"temp_buffers": "9MB"}) == ""
    assert cluster.sql(primary, "SHOW work_mem") == [("5MB",)]
    assert configure("5MB", {"work_mem": "6MB"}) == ""
    cluster.wait_sql(primary, "SHOW work_mem", [("6MB",)])


def test_flush_cancels_schedules(cluster: Cluster) -> None:
    primary = cluster.primary()
    for operation in ("restart", "switchover"):
        assert by_command(cluster, operation, "--scheduled", soon(3600)) == ""
        assert cluster.status(primary)[f"scheduled_{operation}"]
        assert by_command(cluster, "flush", operation) == ""
        until("it is cancelled", lambda o=operation: not cluster.status(primary)[f"scheduled_{o}"])
