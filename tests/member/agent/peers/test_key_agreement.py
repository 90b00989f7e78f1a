"""Tests when the members' earlier keys lose their power, with agents' real routes and key files."""

from collections.abc import AsyncIterator
from contextlib import AsyncExitStack
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from pgregent.common.adapters.peers.auth import derive_key
from pgregent.common.adapters.peers.keys import derive_keys
from pgregent.common.ports.keyring import AgentKeys, Keyring
from pgregent.core.errors import Refused
from pgregent.member.agent import key_agreement
from pgregent.member.agent.authentication import read_keys
from pgregent.member.agent.key_agreement import KeyAgreement
from pgregent.member.agent.saved_key import load_keys, open_keyring, save_keys
from pgregent.member.api.signed import key_proof
from pgregent.member.config.load import Loaded
from pgregent.member.config.schema import AgentConfig
from tests.member.agent.parts import file
from tests.rigs.api.members import LOOPBACK, node, primary, served
from tests.rigs.ports import free_ports


def config(superuser: str = "one", replication: str = "two", key: str = "") -> AgentConfig:
    roles = {
        "superuser": {"username": "s", **({"password": superuser} if superuser else {})},
        "replication": {"username": "r", **({"password": replication} if replication else {})},
    }
    return file(postgresql={"authentication": roles}, pgregent={"key": key} if key else None)


def keys(**secrets: str) -> AgentKeys:
    return derive_keys(config(**secrets).secrets)


OWN = keys()
WEAK = AgentKeys.weak(derive_key("two", "demo"))
"""What release 0.6 derives from the same file, and saves."""


class Member:
    """The agent of n1. The others have only the route that proves their keys."""

    def __init__(self, state_dir: Path) -> None:
        self.state_dir = state_dir
        self.state = primary()
        self.others = {name: Keyring(OWN, lambda: None, WEAK) for name in self.state.peers}

    def hears(self, name: str, **fields: Any) -> None:
        peer = self.state.peers[name]
        assert peer.record is not None
        peer.record = replace(peer.record, **fields)

    async def start(self, saved: AgentKeys | None = None, **secrets: str) -> Keyring:
        if saved is not None:
            save_keys(self.state_dir, saved)
        own = config(**secrets)
        loaded = Loaded(config=own, warnings=(), variables=())
        self.keyring = open_keyring(own, self.state_dir, lambda: loaded)
        self.agreement = KeyAgreement(self.keyring, self.state_dir, self.state, None)
        await self.turn()
        return self.keyring

    async def turn(self) -> None:
        await self.agreement._turn()

    def obeys(self, keys: AgentKeys) -> bool:
        return keys.member in self.keyring.accepted()


@pytest.fixture
async def member(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Member]:
    monkeypatch.setattr(key_agreement, "REFUSED_PAUSE_S", 0.0)
    monkeypatch.setattr("pgregent.common.ports.keyring.LEARN_EVERY", 0.0)
    made = Member(tmp_path)
    async with AsyncExitStack() as stack:
        for name, keyring in made.others.items():
            routes = key_proof.routes(keyring, name)
            port = await stack.enter_async_context(served(node(primary()), routes))
            made.hears(name, api_url=f"http://{LOOPBACK}:{port}", release="0.7.0", agent_pid=1)
        yield made


def test_the_superusers_password_is_part_of_the_members_key_but_not_of_the_watchers() -> None:
    assert OWN.watcher == keys(superuser="other").watcher == WEAK.member
    assert len({OWN.member, keys(superuser="other").member, keys(replication="x").member}) == 3
    assert keys(superuser="") == WEAK
    assert keys(key="k") == keys(key="k", superuser="", replication="other")
    assert keys(key="k").watcher == derive_key("k", "demo")


OBSTACLES = ["differs", "is down", "is unheard", "is unlisted", "answers for another"]


@pytest.mark.parametrize("obstacle", OBSTACLES)
async def test_the_replication_password_counts_until_all_members_have_proved_the_new_key(
    member: Member, obstacle: str
) -> None:
    state = member.state
    durable, record = state.durable, state.peers["n3"].record
    if obstacle == "differs":
        member.others["n3"].renew(keys(superuser="other"))
    elif obstacle == "is down":
        member.hears("n3", api_url=f"http://{LOOPBACK}:{free_ports(1)[0]}")
    elif obstacle == "is unheard":
        state.peers["n3"].record = None
    elif obstacle == "is unlisted":
        state.durable = replace(durable, api_urls={"n4": "n4"})
    else:
        member.hears("n3", api_url=state.peers["n2"].record.api_url)
    keyring = await member.start(WEAK)
    assert member.obeys(WEAK) and member.obeys(OWN) and load_keys(member.state_dir) == WEAK
    assert ("n4" if obstacle == "is unlisted" else "n3") in member.agreement.obstacle
    assert "n2" not in member.agreement.obstacle and "n2" in keyring.proved_by

    member.others["n3"].renew(OWN)
    state.durable, state.peers["n3"].record = durable, record
    await member.turn()
    assert keyring.accepted() == (OWN.member,) and WEAK.member in keyring.accepted_of_watchers()
    assert load_keys(member.state_dir) == OWN and not member.agreement.obstacle


async def test_no_key_is_revoked_without_a_register(member: Member) -> None:
    member.state.durable = replace(member.state.durable, register=None)
    await member.start(WEAK)
    assert member.obeys(WEAK)


@pytest.mark.parametrize("saved", [None, OWN])
async def test_a_member_that_needs_the_replication_password_gets_it_back(
    member: Member, saved: AgentKeys | None
) -> None:
    member.hears("n3", needs_weak_key=True)
    await member.start(saved)
    assert member.obeys(WEAK)
    member.state.peers["n3"].record = None
    await member.start()
    assert member.obeys(WEAK), "it is remembered while neither the member nor the DCS answers"


async def test_a_change_that_is_undone_leaves_no_power_behind(member: Member) -> None:
    keyring = await member.start(OWN)
    keyring.renew(WEAK)
    keyring.renew(OWN)
    assert not member.obeys(WEAK)


async def test_only_a_reload_weakens_the_key() -> None:
    keyring = Keyring(OWN, lambda: keys(superuser="", replication="new"), OWN)
    await keyring.reload()
    assert keyring.accepted() == (OWN.member,)
    assert derive_key("new", "demo") in keyring.accepted_of_watchers()


async def test_no_member_weakens_a_key_of_its_own(member: Member) -> None:
    member.hears("n3", needs_weak_key=True)
    keyring = await member.start(AgentKeys.weak(derive_key("k", "demo")), key="k")
    assert keyring.accepted_of_watchers() == (derive_key("k", "demo"),)
    assert not member.agreement.obstacle


@pytest.mark.parametrize("superuser", ["other", ""])
async def test_a_new_member_with_another_password_asks_for_the_replication_passwords_key(
    member: Member, superuser: str
) -> None:
    for keyring in member.others.values():
        keyring.agree(OWN)
    keyring = await member.start(superuser=superuser)
    assert member.state.agent.needs_weak_key and member.obeys(WEAK)
    keyring.renew(OWN)
    await member.turn()
    assert not member.state.agent.needs_weak_key and not member.obeys(WEAK)


async def test_a_new_member_with_a_wrong_key_asks_for_nothing(member: Member) -> None:
    await member.start(key="wrong")
    assert not member.state.agent.needs_weak_key and load_keys(member.state_dir) is None


async def test_a_new_member_never_obeys_the_replication_password_while_another_is_down(
    member: Member,
) -> None:
    member.hears("n3", api_url=f"http://{LOOPBACK}:{free_ports(1)[0]}")
    await member.start()
    assert not member.obeys(WEAK) and load_keys(member.state_dir) == OWN


async def test_a_changed_password_keeps_the_common_key_without_a_time_limit(
    member: Member, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("pgregent.common.ports.keyring.EARLIER_S", 0.0)
    new = keys(superuser="new", replication="newer")
    keyring = await member.start(OWN, superuser="new", replication="newer")
    assert keyring.accepted() == (OWN.member, new.member)
    assert OWN.watcher in keyring.accepted_of_watchers()
    assert not member.state.agent.needs_weak_key and member.agreement.obstacle


async def test_a_restart_revokes_the_previous_key_and_a_reload_keeps_it_for_a_day(
    member: Member, monkeypatch: pytest.MonkeyPatch
) -> None:
    keyring = await member.start(keys(superuser="leaked"))
    assert keyring.accepted() == (OWN.member,)
    for number, limit in enumerate((86400.0, 0.0)):
        monkeypatch.setattr("pgregent.common.ports.keyring.EARLIER_S", limit)
        new = keys(superuser=f"new {number}")
        for one in (keyring, *member.others.values()):
            one.renew(new)
        await member.turn()
        assert load_keys(member.state_dir) == new and member.obeys(OWN) == bool(limit)


async def test_a_key_of_its_own_takes_the_replication_passwords_power_at_once(
    member: Member,
) -> None:
    keyring = await member.start(WEAK, superuser="")
    for one in (keyring, *member.others.values()):
        one.renew(keys(key="k"))
    await member.turn()
    assert not member.obeys(WEAK) and WEAK.member in keyring.accepted_of_watchers()


async def test_a_key_that_anybody_can_derive_is_inherited_only_while_it_is_needed(
    member: Member,
) -> None:
    member.hears("n3", release="")
    public = keys(superuser="", replication="")
    await member.start(public, replication="")
    assert member.obeys(public)
    assert public.member not in (await member.start(public)).accepted_of_watchers()


def test_the_key_that_release_0_6_has_saved_after_a_step_back_is_weak(tmp_path: Path) -> None:
    save_keys(tmp_path, OWN)
    assert (tmp_path / "cluster.key").read_bytes() == OWN.member
    (tmp_path / "cluster.key").write_bytes(WEAK.member)
    assert load_keys(tmp_path) == WEAK


def test_a_request_cannot_make_an_agent_learn_the_public_key() -> None:
    def learned(**secrets: str) -> AgentKeys | None:
        return read_keys(lambda: Loaded(config=config(**secrets), warnings=(), variables=()))

    assert learned() == OWN
    assert learned(superuser="", replication="") is None
    assert learned(replication="") == AgentKeys(member=keys(replication="").member, watcher=b"")


@pytest.mark.parametrize("name", ["cluster.key", "watcher.key"])
def test_an_unreadable_key_file_does_not_count_as_missing(tmp_path: Path, name: str) -> None:
    save_keys(tmp_path, OWN)
    (tmp_path / name).unlink()
    (tmp_path / name).mkdir()
    with pytest.raises(Refused, match=name):
        load_keys(tmp_path)
