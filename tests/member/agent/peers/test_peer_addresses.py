"""Tests when an agent uses the address in a peer's record, and when the configured address."""

from pgregent.member.agent.peer_addresses import TRY_S, PeerAddresses

OLD, NEW, NAME = ("192.0.2.1", 8008), ("192.0.2.2", 8008), ("pg-1.pg", 8008)


def configured() -> PeerAddresses:
    made = PeerAddresses()
    made.configured = {"n1": NAME}
    return made


def test_both_addresses_of_a_silent_member_are_tried() -> None:
    addresses = configured()
    tried = [addresses.choose({"n1": OLD, "n2": NEW}, (), i * TRY_S / 2) for i in range(6)]
    assert [found["n1"] for found in tried] == [OLD, OLD, NAME, NAME, OLD, OLD]
    assert {found["n2"] for found in tried} == {NEW}


def test_an_address_that_works_is_kept() -> None:
    addresses = configured()
    assert addresses.choose({}, (), 0.0) == {"n1": NAME}
    for now in (1.0, 10 * TRY_S):
        assert addresses.choose({"n1": OLD}, ["n1"], now) == {"n1": NAME}


def test_a_silent_members_new_address_is_used_at_once() -> None:
    addresses = configured()
    addresses.choose({"n1": OLD}, (), 0.0)
    assert addresses.choose({"n1": OLD}, (), TRY_S) == {"n1": NAME}
    assert addresses.choose({"n1": NEW}, (), TRY_S + 0.1) == {"n1": NEW}


def test_an_introduction_counts_briefly_and_only_for_a_silent_member() -> None:
    addresses = PeerAddresses()
    addresses.note_introduction("n1", NEW, 0.0)
    assert addresses.choose({}, (), 0.1) == addresses.choose({"n1": OLD}, (), 0.1) == {"n1": NEW}
    assert addresses.choose({"n1": OLD}, ["n1"], 0.2) == {"n1": OLD}
    assert addresses.choose({}, (), TRY_S) == {}
