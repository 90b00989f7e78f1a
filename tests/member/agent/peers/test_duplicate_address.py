"""Tests that an agent warns if another member reports the same address as its own."""

import pytest

from pgregent.core.state import State
from pgregent.core.types.durable import Durable
from pgregent.core.types.observation import PgState
from pgregent.core.types.record import Record
from pgregent.core.types.register import Incarnation
from pgregent.core.types.settings import Settings
from pgregent.member.agent.duplicate_address import DuplicateAddressCheck


def check_of(host: str, port: int) -> DuplicateAddressCheck:
    settings = Settings(name="n1", host=host, port=port)
    return DuplicateAddressCheck(
        State(
            settings=settings,
            durable=Durable(incarnation=Incarnation(name="n1", id="a")),
            started_at=0.0,
        )
    )


def record_of(name: str, host: str, port: int) -> Record:
    return Record(Incarnation(name=name, id="b"), 1, PgState.STANDBY, host=host, port=port)


def test_a_duplicate_address_is_logged_once_until_it_changes(
    caplog: pytest.LogCaptureFixture,
) -> None:
    check_of("", 0).check(record_of("n3", "", 0))
    check = check_of("192.0.2.11", 5432).check
    check(record_of("n2", "192.0.2.12", 5432))
    check(record_of("n2", "192.0.2.11", 5433))
    assert not caplog.messages
    for _ in range(3):
        check(record_of("n3", "192.0.2.11", 5432))
    (message,) = caplog.messages
    assert message.startswith("n3 ") and "192.0.2.11:5432" in message
    check(record_of("n3", "192.0.2.13", 5432))
    check(record_of("n3", "192.0.2.11", 5432))
    assert len(caplog.messages) == 2
