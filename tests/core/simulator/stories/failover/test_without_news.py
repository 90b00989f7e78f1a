"""A gate that hears no agent keeps sending clients to the last primary. The members' fencing makes
that safe: the simulator checks every acknowledged commit, and what clients read."""

import pytest

from tests.rigs.sim.cluster import Gate
from tests.rigs.sim.story import Story


@pytest.fixture(autouse=True)
def _gates_keep_their_routes(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(Gate, "keeps_routes", True)


def test_a_gate_without_news_gets_commits_only_until_its_primary_is_replaced(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    story = Story()
    story.run(1.0)
    gate = story.cluster.gates["gate"]
    monkeypatch.setattr(gate, "heard", lambda _: None)
    story.run(20.0)
    assert gate.routes.is_remembered and gate.acked_at > story.now - 1.0
    for other in ("n2", "n3"):
        for kind in ("sql", "peers"):
            story.block(kind, "n1", other)
    story.until("another member is elected", lambda: story.register.term == 2, 30.0)
    acknowledged, sent = gate.acked, gate.without_news
    story.run(20.0)
    story.heal()
    story.run(20.0)
    assert gate.without_news > sent
    assert gate.acked == acknowledged
