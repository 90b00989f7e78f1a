"""Tests that the previous release takes this one's heartbeats for those of a complete agent."""

import json

import pytest

from pgregent import __version__
from pgregent.core.codec import encode
from pgregent.core.heartbeats.heartbeat import record_of
from pgregent.core.state import State
from pgregent.core.types.durable import Durable
from pgregent.core.types.register import Incarnation
from pgregent.core.types.settings import Settings
from tests.rigs.releases import PREVIOUS, run_with, source_of

pytestmark = pytest.mark.needs("git")

READ = """
import json, sys
from pgregent.core.codec import HeartbeatDecoder
record = HeartbeatDecoder("").decode(sys.stdin.buffer.read())
print(json.dumps([record.is_unsupported, record.release]))
"""


def test_the_previous_release_takes_this_one_for_supported() -> None:
    durable = Durable(incarnation=Incarnation(name="n1", id="a"))
    sent = encode(record_of(State.at_start(Settings(name="n1"), durable, 0.0, 0.0)))
    read = json.loads(run_with(source_of(PREVIOUS), READ, sent))
    assert read == [False, __version__]
