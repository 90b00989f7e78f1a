"""Tests which pods an update replaces before it has made sure that the cluster can spare them."""

from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from pgregent.operations.client.target import Target
from pgregent.setup.kubernetes import update
from pgregent.setup.kubernetes.release import Members, Pod

BROKEN = Pod(uid="1", revision="old", ready=False, deleted=False, running=True, address="")


@pytest.mark.parametrize(
    ("pod", "status", "is_evicted"),
    [
        pytest.param(BROKEN, None, True, id="no-agent"),
        pytest.param(BROKEN, {"why": "cloning pg-1"}, False, id="busy-agent"),
        pytest.param(replace(BROKEN, ready=True), None, False, id="ready"),
        pytest.param(replace(BROKEN, deleted=True), None, False, id="stopping"),
        pytest.param(replace(BROKEN, revision="new"), None, False, id="up-to-date"),
    ],
)
def test_only_an_outdated_pod_without_an_agent_is_evicted_at_once(
    pod: Pod, status: Any, is_evicted: bool
) -> None:
    evicted: list[str] = []
    release: Any = SimpleNamespace(
        api=SimpleNamespace(evict=lambda name, _: evicted.append(name)),
        steps=SimpleNamespace(show=lambda _: None),
    )
    target = Target(scope="pg", origin=Path(), agents={}, key=bytes)
    members = Members({"pg-0": pod}, target, {"pg-0": status}, leader="")
    assert update._replace_broken_pod(release, update.Goal(["pg-0"], "new"), members) is is_evicted
    assert evicted == ["pg-0"] * is_evicted
