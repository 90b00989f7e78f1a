"""`pgregent doctor` names the sites whose failure would lose commits or stop the cluster.

The check runs on prepared statuses, without servers.
"""

import pytest

from pgregent.common.messages.status import ProcessIds
from pgregent.common.ports.health import DcsFacts, DcsServer
from pgregent.core.types.register import SyncSet
from pgregent.member.api.dcs_survey import DcsSurvey
from pgregent.member.api.status import status
from pgregent.operations.doctor.checks.sites import check_sites
from pgregent.operations.doctor.facts import Cluster, Facts
from tests.member.api.forecast_helpers import ensemble, on_hosts
from tests.rigs.api.members import N1, N2, N3, node, with_register


def findings(servers: str, synchronous=N3) -> list[tuple[str, str]]:
    """Return each finding's kind, and the site that it names. n1 and n2 are in site a, and n3 is in
    b. The DCS's servers are written as for `ensemble`."""
    made = with_register(
        on_hosts(sites="aab"), sync_sets=(SyncSet(primary=N1, k=1, members=(synchronous,)),)
    )
    known = ensemble(servers)
    document = status(node(made, dcs_survey=DcsSurvey(known)), ProcessIds)
    dcs = DcsFacts("etcd3", tuple(DcsServer(name=one.host, host=one.host) for one in known.servers))
    cluster = Cluster(document, None, {}, {}, {"n1": Facts(dcs=dcs)})
    return [
        (one.kind, next((site for site in "ab" if f"site {site} " in one.text), ""))
        for one in check_sites(cluster)
    ]


UNPLACED = ("not_checked", "")


@pytest.mark.parametrize(
    ("servers", "expected"),
    [
        ("n1 n3 witness", [UNPLACED]),
        ("n1 n2 n3", [("site_critical", "a")]),
        ("n1 n3", [("site_critical", "a"), ("site_critical", "b")]),
    ],
)
def test_a_site_with_half_of_the_dcs(servers: str, expected: list[tuple[str, str]]) -> None:
    assert findings(servers) == expected


def test_a_witness_that_is_down_makes_both_sites_critical() -> None:
    expected = [("site_critical", "a"), ("site_critical", "b"), UNPLACED]
    assert findings("n1 n3 -witness") == expected


def test_a_site_with_the_only_copy_of_commits() -> None:
    assert findings("n1 n3 witness", synchronous=N2) == [("site_critical", "a"), UNPLACED]
