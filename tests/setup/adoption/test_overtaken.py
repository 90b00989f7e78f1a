"""Tests what happens if Patroni is started on a cluster that pgregent has not released, and makes
another host the primary. The commits that were acknowledged under Patroni must be kept."""

from collections.abc import Iterator
from pathlib import Path

import psycopg
import pytest

from tests.patroni.patroni_pair import PatroniPair, done
from tests.rigs.waiting import until
from tests.setup.adoption.adopt_helpers import start_agents, take_over

pytestmark = pytest.mark.needs("etcd")


@pytest.fixture
def pair(bin_dir: Path) -> Iterator[PatroniPair]:
    with PatroniPair(bin_dir, dcs="etcd") as made:
        yield made


def test_commits_acknowledged_under_patroni_are_kept(pair: PatroniPair) -> None:
    """Its service was left enabled, and the hosts were started again."""
    first, second = pair.members
    take_over(pair, first, second)
    pair.follow_events()
    start_agents(pair, first, second)
    pair.stop(second)
    pair.stop(first)
    pair.start_patroni(second)
    # Patroni forgets a request that comes before.
    until("it has started PostgreSQL", lambda: pair.in_recovery(second))
    pair.patronictl("failover", pair.scope, "--candidate", second, "--force")
    pair.wait_leader(second)
    with psycopg.connect(pair.direct(second), autocommit=True) as conn:
        conn.execute("CREATE TABLE said AS SELECT 1 AS n")
    until("Patroni's history", lambda: pair.patroni_key("history") != "[]")
    pair.stop_patroni()
    for name in (first, second):
        refused = pair.on_host(name, "agent")
        assert refused.code == 2, refused.message
        assert f"it has promoted {second} since" in refused.err
    done(pair, "release", second)
    done(pair, "release", first)
    done(pair, "adopt", second)
    start_agents(pair, second, first)
    for name in pair.members:
        assert pair.sql(name, "SELECT n FROM said") == [(1,)]
