"""Tests what an update does with the pod of a primary whose unlogged tables have rows. Real agents
get the same request in tests/failover/test_unlogged.py."""

from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from pgregent.common.messages.operations import ExpectRestart, FindUnloggedTables
from pgregent.common.ports.postgres import UnloggedTables
from pgregent.core.errors import Refused
from pgregent.operations.client import switchover
from pgregent.operations.client.target import Target
from pgregent.setup.kubernetes import update
from pgregent.setup.kubernetes.release import Members, NoRetry, Pod
from tests.rigs.api.statuses import status_with

OUTDATED = Pod(uid="1", revision="old", ready=True, deleted=False, running=True, address="")


def replace_primary(
    monkeypatch: pytest.MonkeyPatch, done: list[object], names: tuple[str, ...], **changes: Any
) -> bool:
    """Record the requests and evictions in `done`. The primary refuses any switchover."""

    def refuse(*_: object, **__: object) -> None:
        raise Refused("rows have just arrived", "unlogged_tables")

    def answer(_: Target, name: str, request: object, *limit: float) -> object:
        if isinstance(request, FindUnloggedTables):
            return UnloggedTables(names)
        return done.append(type(request))

    monkeypatch.setattr(Target, "ask", answer)
    monkeypatch.setattr(switchover, "switch_over", refuse)
    release: Any = SimpleNamespace(
        api=SimpleNamespace(evict=lambda name, _: done.append(name)),
        steps=SimpleNamespace(show=lambda _: None),
    )
    status = status_with(**changes)
    target = Target(scope="pg", origin=Path(), agents={}, key=bytes)
    members = Members({"n1": OUTDATED}, target, {"n1": status}, leader="n1")
    return update._replace_pod(release, update.Goal(["n1", "n2"], "new"), "n1", members)


@pytest.mark.parametrize("names", [("shop.public.carts",), ()], ids=["known", "refused-later"])
def test_it_is_evicted_once_it_expects_that(
    monkeypatch: pytest.MonkeyPatch, names: tuple[str, ...]
) -> None:
    done: list[object] = []
    assert replace_primary(monkeypatch, done, names)
    assert done == [ExpectRestart, "n1"]


def test_an_agent_that_would_hand_over_is_left_alone(monkeypatch: pytest.MonkeyPatch) -> None:
    done: list[object] = []
    with pytest.raises(NoRetry):
        replace_primary(monkeypatch, done, ("shop.public.carts",), checks_losses=False)
    assert done == []
