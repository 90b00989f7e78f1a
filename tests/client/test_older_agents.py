"""Tests that commands recognize the messages of older agents, and no other messages. The messages
come from the source of the earlier releases."""

import ast
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from pgregent.client.follow import leads_or_may_lead
from pgregent.messages.older_agents import is_loss_needed, loss_failure_code, loss_refusal_code
from tests.rigs.releases import source_of

pytestmark = pytest.mark.needs("git")


def sentences(node: ast.AST) -> Iterator[str]:
    """Yield the strings in the code, with a member's name for each placeholder."""
    if isinstance(node, ast.JoinedStr):
        yield "".join(str(v.value) if isinstance(v, ast.Constant) else "n1" for v in node.values)
    elif isinstance(node, ast.Constant):
        yield str(node.value)
    elif not (isinstance(node, ast.Expr) and isinstance(node.value, ast.Constant)):
        for child in ast.iter_child_nodes(node):
            yield from sentences(child)


@pytest.mark.parametrize(
    ("release", "calls_for_loss", "repeatable"),
    [("16854a1", 2, 0), ("7fdf951", 2, 4), ("f8e04bb4", 3, 4)],
)
def test_sentences(tmp_path: Path, release: str, calls_for_loss: int, repeatable: int):
    files = (source_of(release, tmp_path) / "pgregent/core").rglob("*.py")
    texts = (file.read_text() for file in files if file.name != "verdict.py")
    relevant = (text for text in texts if "accept-loss" in text or "def why_no_loss" in text)
    said = [one for text in relevant for one in sentences(ast.parse(text))]
    losses: list[Any] = [{"refusal": text, "given_up": text} for text in said]
    assert sum(is_loss_needed(loss, loss["refusal"]) for loss in losses) == calls_for_loss
    assert [loss_refusal_code(loss) for loss in losses].count("not_eligible") == 1
    codes = [(loss_failure_code(loss), loss["given_up"]) for loss in losses]
    repeated = [text for code, text in codes if code in ("state_changed", "wrong_state")]
    assert len(repeated) == repeatable
    assert all(text.endswith("command again") and "alive" not in text for text in repeated)
    assert [code for code, _ in codes].count("better_candidate") == (2 if repeatable else 0)


def test_a_status_without_work():
    status: Any = {"name": "n2", "primary": "n1", "tags": {}}
    assert leads_or_may_lead(status)
