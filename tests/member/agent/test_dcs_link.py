"""Tests what the core learns about the DCS. The simulator has its own link, so no story checks this
one."""

import asyncio
from collections.abc import AsyncIterator, Coroutine
from dataclasses import replace
from typing import Any

import pytest

from pgregent.common.ports.dcs import Dcs
from pgregent.core.codec import Keys, decode, encode
from pgregent.core.effects import PutMember, WriteRegister
from pgregent.core.errors import Unavailable
from pgregent.core.events import DcsFailed, MemberPut, RegisterChanged, RegisterRead
from pgregent.core.types.record import Record
from pgregent.member.agent import dcs_link
from pgregent.member.agent.dcs_link import DcsLink
from tests.member.agent.parts import Clock, Port, settle
from tests.rigs.api.members import N1, N2, NOW, PRIMARY, REGISTER, STANDBY, record, standby
from tests.rigs.dcs.memory_dcs import Landing, MemoryDcs
from tests.rigs.waiting import eventually

KEYS = Keys("/service/demo/pgregent")
NEXT = WriteRegister(REGISTER.seq, replace(REGISTER, seq=8))
OWN = record(N2, STANDBY)


class Member:
    """The link of n2. It reads only when something calls for a read."""

    def __init__(self) -> None:
        self.dcs = MemoryDcs()
        self.state = standby(lease=3600.0, suspect_after=3600.0)
        self.posted: list[Any] = []
        self.is_scope_used = False
        self.tasks: list[asyncio.Task[None]] = []
        self.link = self.link_to(self.dcs)

    def link_to(self, dcs: Any) -> DcsLink:
        post = self.posted.append
        return DcsLink(self.state, dcs, KEYS, Clock(), post, check_unused=self._check_unused)

    async def _check_unused(self) -> None:
        if self.is_scope_used:
            raise Unavailable("dcs", "Patroni has a cluster here")

    async def news(self) -> list[Any]:
        await settle()
        news = [*self.posted]
        self.posted.clear()
        return news

    async def start(self, work: Coroutine[None, None, None]) -> list[Any]:
        self.tasks.append(asyncio.create_task(work))
        return await self.news()

    async def stored(self, key: str) -> bytes | None:
        found = (await self.dcs.read(key)).get(key)
        return found and found.value


@pytest.fixture
async def member(monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Member]:
    monkeypatch.setattr(dcs_link, "READ_EVERY", 3600.0)
    monkeypatch.setattr(dcs_link, "READ_PAUSE_PER_PEER", 0.0)
    made = Member()
    await made.dcs.put(KEYS.register, encode(REGISTER))
    yield made
    for task in made.tasks:
        assert task.cancel(), task.exception()


async def test_successive_writes_need_one_read(member: Member) -> None:
    read = await member.start(member.link.read_forever())
    assert read == [RegisterRead(REGISTER, NOW)]
    for effect in (NEXT, WriteRegister(8, replace(REGISTER, seq=9))):
        await member.link.write_register(effect)
        [answer] = await member.news()
        assert (answer.done, answer.asked_at) == (True, NOW)
        assert await member.stored(KEYS.register) == encode(effect.register)


async def test_a_write_before_the_first_read_succeeds(member: Member) -> None:
    await member.link.write_register(NEXT)
    assert (await member.news())[-1].done is True


@pytest.mark.parametrize("expected", [0, 6, 7])
async def test_a_write_never_replaces_another_register(member: Member, expected: int) -> None:
    await member.start(member.link.read_forever())
    await member.dcs.put(KEYS.register, encode(theirs := replace(REGISTER, seq=8, term=4)))
    await member.link.write_register(replace(NEXT, expected=expected))
    *_, answer, read = await member.news()
    assert answer.done is False and read.register == theirs


async def test_another_clusters_register_with_the_same_seq_is_not_replaced(member: Member) -> None:
    await member.dcs.put(KEYS.register, theirs := encode(replace(REGISTER, system_id="1")))
    await member.link.write_register(NEXT)
    assert (await member.news())[-1].done is False
    assert await member.stored(KEYS.register) == theirs


async def test_a_write_without_a_reply_has_an_unknown_outcome(member: Member) -> None:
    await member.start(member.link.read_forever())
    member.dcs.lose_next_reply(Landing.NOW)
    await member.link.write_register(NEXT)
    answer, read = await member.news()
    assert answer.done is None and answer.reason and read.register == NEXT.register


@pytest.mark.parametrize(
    ("error", "done"), [(Unavailable("dcs", "away"), False), (KeyError(), None)]
)
async def test_only_a_write_that_was_not_sent_has_certainly_failed(
    member: Member, error: Exception, done: bool | None
) -> None:
    await member.link_to(Port(Dcs, cas=error)).write_register(replace(NEXT, expected=0))
    assert [answer.done for answer in await member.news()] == [done]


async def test_a_damaged_members_key_hides_no_other(member: Member) -> None:
    await member.dcs.put(KEYS.member("n1"), b"damaged")
    await member.dcs.put(KEYS.member("n2"), encode(OWN))
    assert await member.start(member.link.read_forever()) == [RegisterRead(REGISTER, NOW, (OWN,))]


async def test_a_damaged_register_is_not_a_missing_one(member: Member) -> None:
    await member.dcs.put(KEYS.register, b"damaged")
    [failed] = await member.start(member.link.read_forever())
    assert isinstance(failed, DcsFailed) and KEYS.register in failed.reason


@pytest.mark.parametrize("is_stored", [True, False])
@pytest.mark.parametrize("is_known", [True, False])
async def test_only_a_new_cluster_needs_an_unused_scope(
    member: Member, is_stored: bool, is_known: bool
) -> None:
    member.is_scope_used = True
    if not is_stored:
        await member.dcs.remove(KEYS.register)
    if not is_known:
        member.state.durable = replace(member.state.durable, register=None)
    [event] = await member.start(member.link.read_forever())
    assert isinstance(event, RegisterRead if is_stored or is_known else DcsFailed)


async def test_each_change_is_read_at_once(member: Member) -> None:
    await member.start(member.link.read_forever())
    await member.start(member.link.watch())
    await member.dcs.put(KEYS.register, encode(NEXT.register))
    assert await member.news() == [RegisterRead(NEXT.register, NOW)]
    for other in (record(N1, PRIMARY), record(N1, STANDBY)):
        await member.dcs.put(KEYS.member("n1"), encode(other))
        assert await member.news() == [RegisterRead(NEXT.register, NOW, (other,))]


@pytest.mark.parametrize("value", [encode(NEXT.register), b"damaged", None])
async def test_in_a_large_cluster_a_standby_takes_the_register_from_its_watch(
    member: Member, value: bytes | None
) -> None:
    """It reads all keys a little later, and at once if the watch has no value."""

    async def watch(key: str) -> AsyncIterator[bytes | None]:
        if key == KEYS.register:
            yield value

    for number in range(4, 10):
        member.state.peer(f"n{number}")
    member.dcs.watch = watch  # pyright: ignore[reportAttributeAccessIssue]
    await member.start(member.link.read_forever())
    await member.link.watch()
    await eventually("it reads", lambda: RegisterRead(REGISTER, NOW) in member.posted)
    is_valid = value == encode(NEXT.register)
    assert member.posted[:-1] == [RegisterChanged(NEXT.register)] * is_valid


async def test_only_the_newest_record_is_written_before_the_agent_exits(member: Member) -> None:
    await member.link.flush_member_key()
    for beat in (1, 2, 3):
        member.link.put_member(PutMember(replace(OWN, beat=beat), if_absent=beat == 3))
    await member.link.flush_member_key()
    assert member.posted == [MemberPut()]
    assert await member.stored(KEYS.member("n2")) == encode(replace(OWN, beat=2))


async def test_a_members_writes_do_not_overtake_each_other(member: Member) -> None:
    dcs = Port(Dcs, put=(first := asyncio.Future[None]()))
    link = member.link_to(dcs)
    for beat in (1, 2):
        link.put_member(PutMember(replace(OWN, beat=beat)))
        await settle()
    assert len(dcs.calls) == 1
    first.set_result(None)
    await link.flush_member_key()
    assert [decode(Record, call["value"], "").beat for _, call in dcs.calls] == [1, 2]


async def test_a_key_can_be_written_only_if_it_is_absent(member: Member) -> None:
    for beat, if_absent, stored in ((1, True, 1), (2, True, 1), (3, False, 3)):
        member.link.put_member(PutMember(replace(OWN, beat=beat), if_absent))
        assert await member.news() == [MemberPut()]
        assert await member.stored(KEYS.member("n2")) == encode(replace(OWN, beat=stored))


async def test_the_core_learns_that_its_key_was_not_written(member: Member) -> None:
    member.dcs.lose_next_reply(Landing.NEVER)
    for if_absent in (True, False):
        member.link.put_member(PutMember(OWN, if_absent))
        [put] = await member.news()
        assert put.failure
        member.dcs.set_unavailable()


async def test_a_removed_member_is_gone_from_the_next_read(member: Member) -> None:
    await member.dcs.put(KEYS.member("n1"), encode(record(N1, PRIMARY)))
    await member.start(member.link.read_forever())
    await member.link.remove_member("n1")
    assert await member.news() == [RegisterRead(REGISTER, NOW)]


async def test_a_short_lease_is_renewed_more_often_than_usual(member: Member) -> None:
    member.state.settings = replace(member.state.settings, lease=0.03)
    await member.start(member.link.read_forever())
    await eventually("it reads again", lambda: member.posted)
