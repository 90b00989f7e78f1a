"""The pure rules that tell a cluster's own archive from that of another copy of its data."""

from dataclasses import replace

import pytest

from pgregent.operations.backups.decisions.ownership import (
    Archive,
    Claim,
    Claimant,
    OwnerRecord,
    Ownership,
    archive_in,
    describe,
    due_records,
    fingerprint,
    judge,
    may_get_system_id,
    must_hold_wal,
    next_claim,
    overall,
)
from tests.operations.backups.decisions.facts import listed, stanza_of

RECORD = OwnerRecord(scope="main", system_id="1", identity="original", members=("a", "b"))
COPY = Claimant(system_id="1", identity="copy", fingerprint="c", restored_timeline=2)
ADMITTED = replace(COPY, is_admitted=True)
NEVER_RESTORED = replace(COPY, restored_timeline=0)
KNOWN_CLONE = replace(NEVER_RESTORED, was_foreign=True)
MOVED = replace(NEVER_RESTORED, has_moved=True)
MOVED_WITH_ITS_DCS = replace(MOVED, identity="original", has_claim=True)
SUCCESSOR = replace(COPY, displaced={RECORD.tenure}, has_claim=True)
USED = Archive(
    description="repo1", system_ids=("1",), first_timeline=1, place="backup", is_in_place=True
)
EMPTY = replace(USED, first_timeline=0, may_be_unmounted=True, place="")
RELEASED = replace(RECORD, is_released=True)


@pytest.mark.parametrize(
    ("record", "member", "expected", "holds"),
    [
        pytest.param(RECORD, COPY, Ownership.FOREIGN, True, id="copy"),
        pytest.param(RECORD, NEVER_RESTORED, Ownership.FOREIGN, True, id="cloned machine"),
        pytest.param(RECORD, ADMITTED, Ownership.FOREIGN, False, id="displaced owner"),
        pytest.param(RECORD, replace(COPY, identity="original"), Ownership.OWN, False, id="moved"),
        pytest.param(RECORD, replace(COPY, fingerprint="a"), Ownership.OWN, False, id="lost DCS"),
        pytest.param(RECORD, replace(COPY, identity=""), Ownership.UNKNOWN, True, id="no DCS"),
        pytest.param(
            RECORD, replace(NEVER_RESTORED, identity=""), Ownership.UNKNOWN, False, id="no suspect"
        ),
        pytest.param(RELEASED, ADMITTED, Ownership.UNCLAIMED, False, id="sites change places"),
        pytest.param(RELEASED, COPY, Ownership.FOREIGN, True, id="copy of a demoted cluster"),
        pytest.param(None, COPY, Ownership.FOREIGN, True, id="copy of an older release"),
        pytest.param(None, MOVED, Ownership.FOREIGN, True, id="clone that finds no record"),
        pytest.param(RECORD, replace(MOVED, identity=""), Ownership.UNKNOWN, True, id="clone"),
        pytest.param(None, ADMITTED, Ownership.UNCLAIMED, False, id="upgraded agent"),
        pytest.param(None, NEVER_RESTORED, Ownership.UNCLAIMED, False, id="new member"),
        pytest.param(
            replace(RECORD, system_id="0"), ADMITTED, Ownership.UNCLAIMED, False, id="major upgrade"
        ),
        pytest.param(
            RECORD, replace(COPY, system_id="2"), Ownership.OTHER_DATA, False, id="initdb"
        ),
        pytest.param(
            RECORD, replace(KNOWN_CLONE, identity=""), Ownership.UNKNOWN, True, id="failed check"
        ),
        pytest.param(
            RECORD,
            replace(KNOWN_CLONE, system_id="2"),
            Ownership.OTHER_DATA,
            True,
            id="stanza is gone",
        ),
        pytest.param(
            replace(RECORD, system_id="2"), MOVED_WITH_ITS_DCS, Ownership.OWN, False, id="rollback"
        ),
        pytest.param(
            replace(RECORD, system_id="2"), MOVED, Ownership.FOREIGN, True, id="clone, upgraded"
        ),
        pytest.param(None, MOVED_WITH_ITS_DCS, Ownership.UNCLAIMED, False, id="no backup yet"),
        pytest.param(None, replace(MOVED, identity=""), Ownership.UNKNOWN, True, id="no facts"),
        pytest.param(
            RECORD,
            replace(MOVED, former_identities={"original"}),
            Ownership.OWN,
            False,
            id="renamed",
        ),
        pytest.param(RECORD, SUCCESSOR, Ownership.UNCLAIMED, False, id="claimed"),
        pytest.param(
            replace(RECORD, takeover="later"), SUCCESSOR, Ownership.FOREIGN, True, id="taken back"
        ),
    ],
)
def test_who_may_archive(
    record: OwnerRecord | None, member: Claimant, expected: Ownership, holds: bool
) -> None:
    found = judge(replace(USED, record=record), member)
    assert (found, must_hold_wal(found, member)) == (expected, holds)


@pytest.mark.parametrize("member", [COPY, MOVED], ids=["copy", "clone"])
def test_a_copy_claims_a_new_archive_unless_it_also_names_the_originals(member: Claimant) -> None:
    def claimed(*archives: Archive) -> list[Archive]:
        record = replace(RECORD, identity="copy", members=("c",))
        return list(due_records(archives, member, record, is_primary=True))

    new = replace(USED, first_timeline=0)
    assert claimed(new) == [new]
    assert claimed(new, replace(USED, record=RECORD)) == []


def test_an_empty_directory_releases_no_known_copy_and_no_clone() -> None:
    members = (KNOWN_CLONE, replace(MOVED, has_same_command=True), MOVED, COPY)
    holds = [must_hold_wal(judge(EMPTY, one), one) for one in members]
    assert holds == [True, True, False, False]
    assert not due_records([EMPTY], COPY, RECORD, is_primary=True)


def test_one_foreign_repository_decides() -> None:
    assert overall([PLACES["current"], PLACES["foreign"]], COPY) is Ownership.FOREIGN
    assert overall([PLACES["current"], PLACES["unreadable"]], COPY) is Ownership.OWN


def test_an_unreadable_repository_has_no_known_owner() -> None:
    assert judge(replace(USED, is_readable=False), COPY) is Ownership.UNKNOWN
    assert overall([], COPY) is Ownership.UNKNOWN
    assert not must_hold_wal(Ownership.UNKNOWN, MOVED_WITH_ITS_DCS), "a pod was only replaced"


def test_a_member_without_data_claims_no_stanza_that_is_yet_to_be_created() -> None:
    assert judge(replace(USED, system_ids=()), replace(COPY, system_id="")) is Ownership.MISSING
    assert not must_hold_wal(Ownership.MISSING, COPY)


def test_a_restored_cluster_claims_an_archive_that_began_with_its_restore() -> None:
    assert judge(replace(USED, first_timeline=COPY.restored_timeline), COPY) is Ownership.UNCLAIMED


def test_an_empty_directory_is_not_doubted_by_a_member_that_may_archive() -> None:
    assert judge(EMPTY, replace(KNOWN_CLONE, is_admitted=True)) is Ownership.UNCLAIMED
    assert judge(EMPTY, replace(COPY, has_same_command=True)) is Ownership.UNCLAIMED


def test_a_known_copy_archives_once_the_archive_is_its_own_or_new() -> None:
    for archive in (PLACES["current"], replace(USED, first_timeline=0)):
        assert not must_hold_wal(judge(archive, KNOWN_CLONE), KNOWN_CLONE)
    assert must_hold_wal(judge(USED, KNOWN_CLONE), KNOWN_CLONE), "only the record has expired"


def test_a_member_that_has_never_been_checked_is_no_suspect() -> None:
    new = Claimant(
        system_id="1", identity="", fingerprint="c", restored_timeline=0, is_admitted=False
    )
    assert not must_hold_wal(judge(replace(USED, record=RECORD), new), new)


def test_members_differ_by_each_part_of_their_fingerprints() -> None:
    parts = [("main", "ab", "c"), ("main", "a", "bc"), ("other", "ab", "c"), ("main", "ab", "d")]
    assert len({fingerprint(*one) for one in parts}) == len(parts)


NEW_RECORD = replace(RECORD, identity="copy", members=("c", "d"))
PLACES = {
    "current": replace(USED, record=NEW_RECORD),
    "outdated": replace(USED, record=replace(NEW_RECORD, members=("c",))),
    "with an older backup": replace(USED, record=NEW_RECORD, is_in_place=False),
    "without a backup": replace(USED, place=""),
    "unclaimed": USED,
    "foreign": replace(USED, record=RECORD),
    "unreadable": replace(USED, is_readable=False),
    "unused": replace(USED, system_ids=("1", "2")),
}


OWN = ["outdated", "with an older backup"]


@pytest.mark.parametrize(
    ("is_primary", "displaced", "left_out", "written"),
    [
        pytest.param(True, set(), "foreign", [*OWN, "unclaimed"], id="primary"),
        pytest.param(True, set(), "", OWN, id="beside a foreign repository"),
        pytest.param(True, {RECORD.tenure}, "", [*OWN, "unclaimed", "foreign"], id="claim"),
        pytest.param(False, set(), "foreign", OWN, id="standby leader"),
    ],
)
def test_whose_record_a_leader_replaces(
    is_primary: bool, displaced: set[str], left_out: str, written: list[str]
) -> None:
    archives = [one for name, one in PLACES.items() if name != left_out]
    member = replace(ADMITTED, displaced=displaced)
    found = due_records(archives, member, NEW_RECORD, is_primary=is_primary)
    assert list(found) == [PLACES[name] for name in written]


def test_a_claim_displaces_only_other_owners_and_only_at_the_operators_word() -> None:
    archives = list(PLACES.values())
    claim = Claim(archive="name", displaced=(RECORD.tenure,))
    assert next_claim(archives, COPY, "name", displaces=True) == claim
    assert next_claim(archives, COPY, "name", displaces=False) == Claim()
    assert next_claim([PLACES["unreadable"]], SUCCESSOR, "name", displaces=False) is None
    assert next_claim([PLACES["current"]], SUCCESSOR, "name", displaces=False) == claim


def test_only_a_change_of_the_owner_is_a_takeover() -> None:
    archives = [PLACES["outdated"], PLACES["foreign"]]
    due = due_records(archives, SUCCESSOR, replace(NEW_RECORD, takeover="new"), is_primary=True)
    assert [record.takeover for record in due.values()] == ["", "new"]


@pytest.mark.parametrize(
    ("place", "member", "has_reason"),
    [
        ("current", COPY, False),
        ("current", KNOWN_CLONE, False),
        ("unclaimed", ADMITTED, False),
        ("unused", COPY, False),
        ("unused", KNOWN_CLONE, True),
        ("unreadable", COPY, True),
        ("unclaimed", COPY, True),
        ("foreign", COPY, True),
    ],
)
def test_a_member_that_keeps_its_wal_says_why(
    place: str, member: Claimant, has_reason: bool
) -> None:
    assert bool(describe([PLACES[place]], member)) == has_reason


def test_the_reason_names_the_foreign_repository_and_its_owner() -> None:
    def reason(record: OwnerRecord) -> str:
        return describe(
            [PLACES["current"], replace(USED, description="repo2", record=record)], COPY
        )

    owner = replace(RECORD, scope="production")
    assert "repo2" in reason(owner) and "production" in reason(owner)
    before_upgrade = replace(owner, system_id="0")
    assert "repo2" in reason(before_upgrade) and "production" not in reason(before_upgrade)


def test_the_reason_blames_the_dcs_only_if_that_is_away() -> None:
    assert "DCS" in describe([PLACES["foreign"]], replace(COPY, identity=""))
    assert "DCS" not in describe([PLACES["unreadable"]], COPY)


def test_a_member_that_has_lost_both_proofs_says_that_it_cannot_tell() -> None:
    assert "cannot tell" in describe([PLACES["foreign"]], MOVED)
    assert "cannot tell" not in describe([PLACES["foreign"]], COPY)
    assert "cannot tell" not in describe([PLACES["foreign"]], replace(MOVED, has_claim=True))


def may_upgrade(*owners: list[str], undo: bool = False) -> bool:
    stanza = stanza_of(*owners)
    archives = [archive_in(stanza, repository) for repository in stanza.repositories]
    return may_get_system_id(archives, old_id="old", new_id="new", undo=undo)


def test_only_our_stanza_gets_the_restored_system_identifier() -> None:
    assert may_upgrade(["old"])
    assert may_upgrade(["new", "old"], undo=True)
    assert not may_upgrade(["old", "theirs"])
    assert not may_upgrade(["old"], undo=True)


def test_a_stanza_is_upgraded_only_if_it_is_ours_in_every_repository() -> None:
    assert may_upgrade(["older", "old"], ["old"], [])
    assert not may_upgrade(["older", "old"], ["theirs"])


def test_only_the_newest_cluster_of_a_stanza_backs_up() -> None:
    assert stanza_of([]).accepts("ours")
    assert not stanza_of(["ours", "theirs"]).accepts("ours")
    assert stanza_of(["theirs", "ours"]).accepts("ours")


def test_an_archive_begins_with_the_present_clusters_oldest_wal_or_backup() -> None:
    stanza = stanza_of(["theirs", "ours"])
    [repository] = stanza.repositories
    theirs, ours = repository.clusters
    ours = replace(ours, first_timeline=3)
    repository = replace(repository, clusters=(replace(theirs, first_timeline=2), ours))
    for owner, first in ((theirs, 3), (ours, 1)):
        with_backup = replace(stanza, listed=(listed(owner, "full", 0),))
        assert archive_in(with_backup, repository).first_timeline == first
