"""`pgregent equalize` does not copy records that would keep another member out."""

import pytest

from pgregent.core.errors import Refused
from pgregent.operations.comparison.lockout import require_members_admitted

ROLES = {"replication": "replicator", "postgres": "rewinder"}
EAST = "host replication replicator 192.0.2.0/24 md5"
WEST = "host replication replicator 198.51.100.0/24 md5"
REWIND = "host postgres rewinder 192.0.2.0/24 md5"


@pytest.mark.parametrize(
    ("before", "after", "host"),
    [
        ([EAST], [WEST], "192.0.2.1"),
        ([EAST, REWIND], [EAST], "192.0.2.1"),
        ([EAST], ["host replication all all reject", EAST], "192.0.2.1"),
        (["host replication replicator 127.0.0.1/32 md5"], [WEST], "localhost"),
    ],
)
def test_a_member_stays_admitted(before: list[str], after: list[str], host: str) -> None:
    with pytest.raises(Refused, match=host):
        require_members_admitted(before, after, hosts=[host], roles=ROLES)


@pytest.mark.parametrize(("before", "after"), [([EAST, WEST], [EAST]), ([WEST], [])])
def test_records_that_no_member_uses_may_go(before: list[str], after: list[str]) -> None:
    require_members_admitted(before, after, hosts=["192.0.2.1"], roles=ROLES)
