"""Tests that PGREGENT_TIMEOUT_FACTOR makes commands wait longer for a slow agent.

The files */test_dcs*.py test its effect on requests to the DCS.
"""

import asyncio

import pytest
from aiohttp import web
from click.testing import CliRunner

from pgregent.cli.main import main
from pgregent.common.client import statuses
from pgregent.common.ports.time_limits import FACTOR_VARIABLE, time_limit
from pgregent.member.config.load import check_config
from tests.member.config.load_helpers import MINIMAL
from tests.rigs.api.members import LOOPBACK, node, primary, served


async def test_a_slow_agent_is_waited_for_only_with_the_factor(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """The patient request begins first, and is answered after the other one has given up."""
    asked, may_answer = asyncio.Event(), asyncio.Event()

    async def status(_: web.Request) -> web.Response:
        asked.set()
        await may_answer.wait()
        return web.json_response({"name": "n1"})

    monkeypatch.setattr(statuses, "TIMEOUT_S", 0.3)
    async with served(node(primary()), [web.get("/pgregent/status", status)]) as port:
        agents = {"n1": (LOOPBACK, port)}
        monkeypatch.setenv(FACTOR_VARIABLE, "100")
        patient = asyncio.create_task(statuses.fetch_statuses(agents))
        await asked.wait()
        monkeypatch.delenv(FACTOR_VARIABLE)
        assert (await statuses.fetch_statuses(agents)).unreachable == ["n1"]
        may_answer.set()
        assert (await patient).unreachable == []


@pytest.mark.parametrize(("text", "seconds"), [("", 2.0), ("1", 2.0), ("2.5", 5.0), ("100", 200.0)])
def test_valid_factors(text: str, seconds: float, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv(FACTOR_VARIABLE, text)
    assert time_limit(2.0) == seconds


@pytest.mark.parametrize("text", ["slow", "0.5", "101", "-1", "nan", "inf"])
def test_a_command_refuses_an_invalid_factor_at_its_start(text: str) -> None:
    result = CliRunner().invoke(main, ["list", "--help"], env={FACTOR_VARIABLE: text})
    assert result.exit_code == 2
    (message,) = result.output.splitlines()
    assert FACTOR_VARIABLE in message and text in message


def test_the_variable_changes_no_configuration() -> None:
    assert check_config(MINIMAL, {FACTOR_VARIABLE: "5"}) == check_config(MINIMAL, {})
