"""The pure rules that tell a cluster's own archive from that of another copy of its data."""

from dataclasses import replace

import pytest

from pgregent.backups.decisions.archive_claim import (
    Claimant,
    OwnerRecord,
    Ownership,
    Repository,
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
