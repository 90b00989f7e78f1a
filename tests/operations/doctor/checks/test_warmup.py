"""`pgregent doctor` reports why a new primary would be slow."""

import pytest

from pgregent.core.types.warmup_status import WarmupStatus
from tests.operations.doctor.checks.clusters import found, healthy, with_facts


@pytest.mark.parametrize(
    ("status", "expected"),
    [
        (WarmupStatus(warm_bytes=1), []),
        (WarmupStatus(cache_note="no extension"), ["note cache_cold n2"]),
        (WarmupStatus(cache_failure="denied"), ["warning warmup_failing n2"]),
    ],
)
def test_a_members_warmup(status: WarmupStatus, expected: list[str]) -> None:
    assert found(with_facts(healthy(), "n2", warmup=status)) == expected
