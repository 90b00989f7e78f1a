"""When a promoted standby cluster takes its upstream's archive over by itself."""

from dataclasses import replace

from pgregent.core.types.register import REHEARSAL, REPLACEMENT, Promotion
from pgregent.operations.backups.decisions.ownership import (
    Archive,
    Claim,
    Claimant,
    OwnerRecord,
    inherits,
)

OWNER = OwnerRecord(scope="demo", system_id="1", identity="first", members=())
ARCHIVE = Archive(description="the archive", system_ids=("1",), record=OWNER)
MEMBER = Claimant(system_id="1", identity="second", is_admitted=True)
PROMOTION = Promotion(kind=REPLACEMENT, is_confirmed=True, system_id="1", parent=3, term=28)


def test_only_a_confirmed_replacement_inherits() -> None:
    assert inherits([ARCHIVE], MEMBER, Claim(), PROMOTION)
    for other in (None, replace(PROMOTION, kind=REHEARSAL), replace(PROMOTION, is_confirmed=False)):
        assert not inherits([ARCHIVE], MEMBER, Claim(), other)


def test_another_successor_keeps_the_archive() -> None:
    taken = replace(ARCHIVE, record=replace(OWNER, first_term=27))
    assert not inherits([ARCHIVE, taken], MEMBER, Claim(), PROMOTION)


def test_a_promotion_counts_once_and_not_for_a_cloned_machine() -> None:
    assert not inherits([ARCHIVE], MEMBER, Claim(promotion=28), PROMOTION)
    assert not inherits([ARCHIVE], replace(MEMBER, is_admitted=False), Claim(), PROMOTION)
