"""`doctor` has time for only some databases. It names the others, and begins there next time."""

from dataclasses import replace
from itertools import count
from pathlib import Path
from types import SimpleNamespace

import pytest

from pgregent.common.ports.time_limits import time_limit
from pgregent.common.ports.unchecked import Unchecked
from pgregent.member.health.finding_kinds import NOTE, UNKNOWN
from pgregent.operations.doctor.checks.agents import check_completeness
from pgregent.operations.doctor.facts import Cluster
from pgregent.operations.doctor.probe_results import Probes
from pgregent.operations.doctor.probes import databases
from pgregent.operations.doctor.probes.rotation import Rotation
from tests.operations.upgrade.check.examples import config_of, run
from tests.rigs.api.statuses import status_with
from tests.rigs.cluster.plain import PlainCluster

pytestmark = pytest.mark.postgresql(14)


async def test_runs_reach_all_databases_and_only_a_faulty_one_must_not_wait(
    bin_dir: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    rotation = Rotation()

    async def probe(visits: int) -> tuple[set[str], list[Unchecked]]:
        """Each look at the clock takes a part of the budget."""
        clock = count(step=time_limit(databases.BUDGET_S) / (visits + 0.5))
        monkeypatch.setattr(databases, "time", SimpleNamespace(monotonic=lambda: next(clock)))
        unchecked: list[Unchecked] = []
        found = await databases.visit_databases(config, unchecked, rotation, is_regular=False)
        return set(found.login_errors), unchecked

    def severities(unchecked: list[Unchecked]) -> list[str]:
        probes = {"n1": Probes(unchecked=tuple(unchecked))}
        cluster = replace(Cluster(status_with(), None, {}, {}, {}), probes=probes)
        return [one.severity for one in check_completeness(cluster)]

    with PlainCluster(bin_dir, 1, {"fsync": "off"}, segment_mb=1) as plain:
        (server,) = plain.servers
        config = config_of(server)
        for name in "abc":
            run(server, f"CREATE DATABASE {name}")
        (_, first), (_, second) = await probe(2), await probe(2)
        assert severities(first) == severities(second) == [NOTE]
        left = [{*one.what.split('"')[1::2]} for one in (*first, *second)]
        assert left[0] ^ left[1] == {"a", "b", "c", "postgres"}
        run(server, "ALTER DATABASE b SET session_preload_libraries = missing")
        assert await probe(4) == ({"b"}, [])
        assert (await probe(1))[0] == {"b"}
        assert severities((await probe(0))[1]) == [UNKNOWN, NOTE]
