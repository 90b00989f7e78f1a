"""The checks cope with the statuses of all earlier releases.

Each release's own code writes the statuses, from the states that its own tests used.
"""

import json
import subprocess
from pathlib import Path

import pytest

from pgregent.api.client import Statuses
from pgregent.api.status import status
from pgregent.doctor.facts import Cluster
from pgregent.doctor.report import run_checks
from tests.rigs import releases
from tests.rigs.api.members import N3, node, primary, standby

WRITE_STATUSES = """
import json
from dataclasses import replace
from pgregent.api.status import status

def statuses(change):
    states = {"n1": primary(), "n2": standby(), "n3": standby(N3)}
    for one in states.values():
        change(one)
    return {name: status(node(one), dict) for name, one in states.items()}

def elect(one):
    with_register(one, electing=True)
    for peer in one.peers.values():
        peer.record = replace(peer.record, serving=False)

def forget_cluster(one):
    one.durable = replace(one.durable, register=None)

def stop_peers(one):
    for peer in one.peers.values():
        peer.record = replace(peer.record, state=PgState.STOPPED, streaming=False)

changes = (lambda one: None, elect, forget_cluster, stop_peers)
print(json.dumps([statuses(change) for change in changes]))
"""


def kinds(statuses: Statuses) -> set[str]:
    cluster = Cluster(statuses.judged, primary().register, statuses.by_node, statuses.problems)
    found = run_checks(cluster)
    assert not [one.text for one in found if one.kind == "internal_error"]
    return {one.kind for one in found} - {"agent_version_skew"}


@pytest.mark.needs("git")
@pytest.mark.parametrize("commit", releases.EARLIER)
def test_the_checks_understand_an_earlier_release(commit: str, tmp_path: Path) -> None:
    is_before_rigs = releases.EARLIER.index(commit) <= releases.EARLIER.index("dff01be7")
    helper = "tests/api/members.py" if is_before_rigs else "tests/rigs/api/members.py"
    show = ["git", "show", f"{commit}:{helper}"]
    states = subprocess.check_output(show, cwd=Path(__file__).parent, text=True)
    written = releases.run_with(releases.source_of(commit, tmp_path), states + WRITE_STATUSES)
    healthy, electing, without_cluster, stopped = json.loads(written)
    assert not kinds(Statuses(healthy))
    assert not kinds(Statuses(healthy | {"n1": status(node(primary()), dict)}))
    assert not kinds(Statuses(healthy | {"n3": status(node(standby(N3)), dict)}))
    assert "no_primary" in kinds(Statuses(electing))
    assert "no_primary" in kinds(Statuses(without_cluster))
    assert "postgres_down" in kinds(Statuses(stopped))
