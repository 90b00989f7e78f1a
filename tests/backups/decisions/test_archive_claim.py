"""The pure rules that tell a cluster's own archive from that of another copy of its data."""

from dataclasses import replace

import pytest

from pgregent.backups.decisions.archive_claim import (
    Claimant,
    OwnerRecord,
    Ownership,
    Repository,
    describe,
    fingerprint,
    judge,
    must_hold_wal,
    outdated_records,
    overall,
)

RECORD = OwnerRecord(scope="main", system_id="1", identity="original", members=("a", "b"))
COPY = Claimant(
    system_id="1", identity="copy", fingerprint="c", restored_timeline=2, is_admitted=False
)
ADMITTED = replace(COPY, is_admitted=True)
NEVER_RESTORED = replace(COPY, restored_timeline=0)
KNOWN_CLONE = replace(NEVER_RESTORED, was_foreign=True)
MOVED = replace(NEVER_RESTORED, has_moved=True)
USED = Repository(description="repo1", path="", system_id="1", first_timeline=1)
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
        pytest.param(RECORD, replace(COPY, system_id="2"), Ownership.UNUSED, False, id="initdb"),
        pytest.param(
            RECORD, replace(KNOWN_CLONE, identity=""), Ownership.UNKNOWN, True, id="failed check"
        ),
        pytest.param(
            RECORD, replace(KNOWN_CLONE, system_id="2"), Ownership.UNUSED, True, id="stanza is gone"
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
    def claimed(*repositories: Repository) -> list[Repository]:
        record = replace(RECORD, identity="copy", members=("c",))
        return outdated_records(
            repositories, member, record, is_primary=True, original_is_gone=False
        )

    new = replace(USED, first_timeline=0)
    assert claimed(new) == [new]
    assert claimed(new, replace(USED, record=RECORD)) == []


def test_an_empty_directory_releases_no_known_copy_and_no_clone() -> None:
    empty = replace(USED, first_timeline=0, may_be_unmounted=True)
    members = (KNOWN_CLONE, replace(MOVED, has_same_command=True), MOVED, COPY)
    holds = [must_hold_wal(judge(empty, one), one) for one in members]
    assert holds == [True, True, False, False]
    assert not outdated_records([empty], COPY, RECORD, is_primary=True, original_is_gone=True)


def test_one_foreign_repository_decides() -> None:
    assert overall([Ownership.OWN, Ownership.FOREIGN]) is Ownership.FOREIGN
    assert overall([Ownership.OWN, Ownership.UNKNOWN]) is Ownership.OWN


def test_an_unreadable_repository_has_no_known_owner() -> None:
    assert judge(replace(USED, is_readable=False), COPY) is Ownership.UNKNOWN
    assert overall([]) is Ownership.UNKNOWN


def test_a_member_without_data_claims_no_stanza_that_is_yet_to_be_created() -> None:
    assert judge(replace(USED, system_id=""), replace(COPY, system_id="")) is Ownership.UNUSED


def test_a_restored_cluster_claims_an_archive_that_began_with_its_restore() -> None:
    assert judge(replace(USED, first_timeline=COPY.restored_timeline), COPY) is Ownership.UNCLAIMED


def test_an_empty_directory_is_not_doubted_by_a_member_that_may_archive() -> None:
    empty = replace(USED, first_timeline=0, may_be_unmounted=True)
    assert judge(empty, replace(KNOWN_CLONE, is_admitted=True)) is Ownership.UNCLAIMED
    assert judge(empty, replace(COPY, has_same_command=True)) is Ownership.UNCLAIMED


def test_a_known_copy_archives_once_the_archive_is_its_own_or_new() -> None:
    for repository in (replace(USED, record=replace(RECORD, identity="copy")), USED):
        assert not must_hold_wal(judge(repository, KNOWN_CLONE), KNOWN_CLONE)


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
    "unclaimed": USED,
    "foreign": replace(USED, record=RECORD),
    "unreadable": replace(USED, is_readable=False),
    "unused": replace(USED, system_id="2"),
}


@pytest.mark.parametrize(
    ("is_primary", "original_is_gone", "left_out", "written"),
    [
        pytest.param(True, False, "foreign", ["outdated", "unclaimed"], id="primary"),
        pytest.param(True, False, "", ["outdated"], id="beside a foreign repository"),
        pytest.param(True, True, "", ["outdated", "unclaimed", "foreign"], id="claim"),
        pytest.param(False, False, "foreign", ["outdated"], id="standby leader"),
        pytest.param(False, True, "", ["outdated"], id="standby leader after a restore"),
    ],
)
def test_whose_record_a_leader_replaces(
    is_primary: bool, original_is_gone: bool, left_out: str, written: list[str]
) -> None:
    repositories = [one for name, one in PLACES.items() if name != left_out]
    found = outdated_records(
        repositories, ADMITTED, NEW_RECORD, is_primary=is_primary, original_is_gone=original_is_gone
    )
    assert found == [PLACES[name] for name in written]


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
