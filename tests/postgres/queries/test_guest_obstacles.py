"""Tests when a session of the agent stays out of a user's database."""

from dataclasses import replace
from typing import Any

import pytest

from pgregent.postgres.queries.guest import Obstacle, Situation

_CALM = Situation(
    name="shop",
    version="1",
    own_limit=-1,
    own_sessions=0,
    server_limit=200,
    sessions=1,
    is_locked=False,
    is_blocking=False,
)


@pytest.mark.parametrize(
    ("changes", "obstacle"),
    [
        ({}, None),
        ({"name": "sh\ufffdp"}, Obstacle.UNREADABLE_NAME),
        ({"is_locked": True}, Obstacle.CHANGING),
        ({"is_blocking": True}, Obstacle.BLOCKING),
        ({"sessions": 189}, None),
        ({"sessions": 190}, Obstacle.CROWDED),
        ({"own_limit": 5, "own_sessions": 2}, None),
        ({"own_limit": 5, "own_sessions": 3}, Obstacle.CROWDED),
        ({"own_limit": 0}, None),
    ],
)
def test_a_login_leaves_room_and_waits_for_commands(
    changes: dict[str, Any], obstacle: Obstacle | None
) -> None:
    assert replace(_CALM, **changes).obstacle(logins=1) is obstacle
