"""The agents of `init --existing-server` create no cluster, and convert only on request."""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable
from dataclasses import dataclass, field
from pathlib import Path

import pytest
from click.testing import CliRunner

from pgregent.cli.main import main
from pgregent.common.ports.dcs import Dcs
from pgregent.core.codec import decode, encode
from pgregent.core.errors import Refused
from pgregent.member.agent.open_dcs import keys
from pgregent.member.config.load import check_config
from pgregent.member.config.schema import AgentConfig
from pgregent.operations.client.target import opened_dcs
from pgregent.postgres.needs.model import Kind, Need, Needs, Space
from pgregent.setup.conversion import exchange, standalone
from pgregent.setup.conversion.exchange import Answer, Exchange, Question, Request
from pgregent.setup.conversion.waiting import Waiter
from tests.rigs.ports import free_port
from tests.setup.adoption.decisions.facts import ADOPTED, RELEASED

FILE = """
scope: demo
name: {name}
restapi: {{listen: "127.0.0.1:8008"}}
local: {{path: {folder}/dcs.sqlite}}
bootstrap: {{existing_server: {{host: a}}}}
postgresql:
  listen: "127.0.0.1:5432"
  data_dir: {folder}/{name}
  authentication: {{superuser: {{username: s}}, replication: {{username: r}}}}
pgregent: {{peers: {{a: "127.0.0.1:1", b: "127.0.0.1:2"}}}}
"""


def member(folder: Path, name: str) -> AgentConfig:
    config, findings = check_config(FILE.format(name=name, folder=folder))
    assert config is not None, findings
    return config


@dataclass
class Hosts:
    """`a` has the server. Its conversion is recorded, and fails if there is a `problem`."""

    dcs: Dcs
    keys: Exchange
    a: Waiter
    b: Waiter
    config: AgentConfig
    conversions: list[str] = field(default_factory=list[str])
    problem: str = ""

    async def convert(self, config: AgentConfig, _: Callable[..., Awaitable[object]]) -> None:
        self.conversions.append(config.name)
        if self.problem:
            raise Refused(self.problem)


@pytest.fixture
async def hosts(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Hosts]:
    (tmp_path / "a").mkdir()
    (tmp_path / "a/PG_VERSION").touch()
    a, b = member(tmp_path, "a"), member(tmp_path, "b")
    async with opened_dcs(a) as dcs:
        waiters = [Waiter(Exchange(dcs, one), one, lambda one=one: one) for one in (a, b)]
        made = Hosts(dcs, Exchange(dcs, a), waiters[0], waiters[1], a)
        monkeypatch.setattr(standalone, "convert_for_install", made.convert)
        yield made


async def test_only_the_request_of_a_running_install_counts(hosts: Hosts) -> None:
    await hosts.keys.put(exchange.REQUEST, Request(id="ended"))
    assert not await hosts.a.take_turn() and not await hosts.a.take_turn()
    assert not hosts.conversions
    await hosts.keys.put(exchange.REQUEST, Request(id="running"))
    assert not await hosts.b.take_turn()
    assert await hosts.a.take_turn() and hosts.conversions == ["a"]
    assert not await hosts.dcs.read(hosts.config.dcs_path)


async def test_a_refused_request_gets_its_result_and_is_not_tried_again(hosts: Hosts) -> None:
    hosts.problem = "b lacks a locale"
    for _ in range(4):
        assert not await hosts.a.take_turn()
        await hosts.keys.put(exchange.REQUEST, Request(id="one"))
    await hosts.keys.read()
    assert hosts.keys.get(exchange.result_of("one"), Answer) == Answer(
        id="one", problems=(hosts.problem,)
    )
    assert hosts.conversions == ["a"]


async def test_the_others_wait_until_the_conversion_is_complete(hosts: Hosts) -> None:
    place = keys(hosts.config)
    for register in (RELEASED, ADOPTED):
        assert not await hosts.b.take_turn()
        await hosts.dcs.put(place.register, encode(register))
    assert not await hosts.b.take_turn()
    await hosts.dcs.put(place.member("a"), b"{}")
    assert await hosts.b.take_turn()
    assert await hosts.a.take_turn() and not hosts.conversions, "the register is not this host's"


async def test_a_host_answers_each_question_anew(hosts: Hosts, tmp_path: Path) -> None:
    needs = exchange.NeededNames(major=9, files=(str(tmp_path / "ca.crt"),))
    counts: list[int] = []
    for number in "12":
        await hosts.keys.put(exchange.QUESTION, Question(id=number, needs=needs))
        await hosts.b.take_turn()
        await hosts.keys.read()
        answer = hosts.keys.get(exchange.answer_of("b"), Answer)
        assert answer is not None and answer.id == number
        counts.append(len(answer.problems))
        (tmp_path / "ca.crt").touch()
    assert counts == [2, 1]


def test_a_question_has_the_form_of_release_0_7() -> None:
    stored = (
        b'{"v":1,"id":"1","needs":{"major":15,"version":150008,"libraries":["plugins/a"],'
        b'"library_path":"/lib","locales":["de_DE"],"files":["/ca.crt"],'
        b'"spaces":[{"directory":"","size":1}]}}'
    )
    needs = decode(Question, stored, "the question").needs.as_needs()
    assert Need(Kind.LIBRARY, "plugins/a") in needs.items
    assert needs.spaces == (Space(directory="", size=1),)
    assert encode(Question(id="1", needs=exchange.NeededNames.of(needs))) == stored


async def test_an_old_answer_does_not_count(hosts: Hosts, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(exchange, "ANSWER_S", 0.01)
    monkeypatch.setattr(exchange, "POLL_S", 0.01)
    await hosts.keys.put(exchange.answer_of("b"), Answer(id="old"))
    [problem] = await hosts.keys.ask_hosts(Needs(major=15))
    assert problem.startswith("b: ")
    monkeypatch.setattr(exchange, "ANSWER_S", 60.0)
    monkeypatch.setattr(exchange, "new_id", lambda: "old")
    assert await hosts.keys.ask_hosts(Needs(major=15)) == []


async def test_a_refusal_takes_no_secret_into_the_dcs(hosts: Hosts) -> None:
    hosts.problem = "could not connect with host=a password=Hush-77 to the publisher"
    for _ in range(3):
        await hosts.a.take_turn()
        await hosts.keys.put(exchange.REQUEST, Request(id="one"))
    stored = b"".join(one.value for one in (await hosts.dcs.read(hosts.config.dcs_path)).values())
    assert b"could not connect" in stored and b"Hush-77" not in stored
    assert "Hush-77" not in hosts.a.reason


def test_list_says_that_the_agents_wait_for_the_conversion(tmp_path: Path) -> None:
    (file := tmp_path / "b.yml").write_text(
        FILE.format(name="b", folder=tmp_path).replace("8008", str(free_port()))
    )

    async def create_register() -> None:
        async with opened_dcs(config := member(tmp_path, "a")) as dcs:
            await dcs.cas(keys(config).register, 0, encode(ADOPTED))

    def names_the_command() -> bool:
        done = CliRunner().invoke(main, ["list", "-c", str(file)])
        assert done.exit_code == 1, done.output
        return "`pgregent install`" in done.output

    assert names_the_command()
    asyncio.run(create_register())
    assert not names_the_command()
