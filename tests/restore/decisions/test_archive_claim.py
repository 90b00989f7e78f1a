"""The pure rules that tell a cluster's own stanza from that of another copy of its data."""

from dataclasses import replace

import pytest

from pgregent.backups.decisions.archive_claim import (
    Claimant,
    OwnerRecord,
    Ownership,
    judge,
    must_hold_wal,
    overall,
)
from tests.restore.decisions.facts import listed, stanza_of

RECORD = OwnerRecord(scope="main", system_id="1", identity="original", members=("a", "b"))
COPY = Claimant(
    system_id="1", identity="copy", fingerprint="c", restored_timeline=2, is_admitted=False
)
ADMITTED = replace(COPY, is_admitted=True)
NEVER_RESTORED = replace(COPY, restored_timeline=0)
KNOWN_CLONE = replace(NEVER_RESTORED, was_foreign=True)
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
    stanza = stanza_of(["1"])
    stanza = replace(stanza, listed=(listed(stanza.clusters[0], "full", 0.0),))
    found = judge(stanza, stanza.repositories[0], record, member)
    assert (found, must_hold_wal(found, member)) == (expected, holds)


def test_one_foreign_repository_decides() -> None:
    assert overall([Ownership.OWN, Ownership.FOREIGN]) is Ownership.FOREIGN
    assert overall([Ownership.OWN, Ownership.UNKNOWN]) is Ownership.OWN
