"""An agent warns about another member that reports its address."""

from dataclasses import replace
from pathlib import Path

import pytest

from pgregent.core.codec import encode
from pgregent.core.types.observation import PgState
from pgregent.core.types.record import Record
from pgregent.core.types.register import Incarnation
from pgregent.ports.peers import PeerMessage
from tests.agent.test_loop import Clock, member
from tests.conformance.fakes.memory_dcs import MemoryDcs


def message_from(name: str, host: str, port: int) -> PeerMessage:
    record = Record(Incarnation(name, "b"), 1, PgState.STANDBY, host=host, port=port)
    return PeerMessage(name, encode(record), 0.0)


def test_a_duplicate_address_is_logged_once_until_it_changes(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    agent, _ = member(tmp_path, MemoryDcs(), Clock())
    agent.on_peer(message_from("n3", "", 0))
    agent.state.settings = replace(agent.state.settings, host="192.0.2.11", port=5432)
    agent.on_peer(message_from("n2", "192.0.2.12", 5432))
    agent.on_peer(message_from("n2", "192.0.2.11", 5433))
    assert not caplog.messages
    for _ in range(3):
        agent.on_peer(message_from("n3", "192.0.2.11", 5432))
    (message,) = caplog.messages
    assert message.startswith("n3 ") and "192.0.2.11:5432" in message
    agent.on_peer(message_from("n3", "192.0.2.13", 5432))
    agent.on_peer(message_from("n3", "192.0.2.11", 5432))
    assert len(caplog.messages) == 2
