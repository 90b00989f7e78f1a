"""Tests how an update removes the members beyond the replicas, with real agents and no pods."""

from pathlib import Path

from pgregent.core.errors import Unavailable
from pgregent.operations.client.target import find_target, poll_agents
from pgregent.setup.kubernetes import update
from pgregent.setup.kubernetes.release import Members
from tests.rigs.cluster.configured import ConfiguredCluster
from tests.rigs.waiting import LIMIT_S, until


def test_the_step_that_requests_a_removal_also_waits_for_it(bin_dir: Path) -> None:
    kept, surplus = names = ("demo-0", "demo-1")
    with ConfiguredCluster(bin_dir, names, {"synchronous_mode": "quorum"}) as cluster:
        cluster.start(kept).wait_passing("/primary")
        cluster.start(surplus).wait_passing("/replica")
        target = find_target(None, str(cluster.file(kept)))
        cluster.stop(surplus)

        def remove() -> Members:
            members = Members({}, target, poll_agents(target).by_node, leader=kept)
            update._remove_surplus(update.Goal([kept], "new"), LIMIT_S, members)
            return members

        before = until("the primary accepts the removal", remove, ignoring=Unavailable)
        assert before.leader_status().member(surplus) is not None
        after = cluster.status(kept)
        assert [member["name"] for member in after["members"]] == [kept]
        assert [(one["kind"], one["outcome"]) for one in after["operations"]] == [
            ("removal", "succeeded")
        ]
