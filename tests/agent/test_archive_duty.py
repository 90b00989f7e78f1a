"""A former primary that exits while it hears no other member must not archive WAL that has
diverged."""

import pytest

from pgregent.agent.archive_duty import Duty, archive_duty
from pgregent.core.types.observation import PgState, Postgres
from tests.rigs.api import members

FORK = members.REGISTER.terms[-1].start


@pytest.mark.parametrize(
    ("checkpoint_lsn", "duty"), [(FORK - 100, Duty.THIS_MEMBER), (FORK + 100, Duty.SUCCESSOR)]
)
def test_diverged_wal_stays_out_of_the_archive(checkpoint_lsn: int, duty: Duty) -> None:
    stopped = Postgres(PgState.STOPPED, disk_timeline=1, clean=True, checkpoint_lsn=checkpoint_lsn)
    state = members.standby(postgres=stopped)
    state.peers.clear()
    assert archive_duty(state, heard_timeline=0) is duty
