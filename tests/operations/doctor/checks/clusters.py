"""Builds what `pgregent doctor` knows of a healthy cluster, into which each test puts one fault.

n1 is the primary, n2 its synchronous standby, and n3 another standby. No server runs.
"""

from dataclasses import replace
from typing import Any, cast

from pgregent.common.client.statuses import Statuses
from pgregent.common.messages.json_format import write_answer
from pgregent.common.messages.status import ProcessIds
from pgregent.core.state import State
from pgregent.core.types.register import UPGRADED, SyncSet, Upgrade
from pgregent.member.api.status import status
from pgregent.operations.comparison.decisions.setup import Setup
from pgregent.operations.doctor.facts import Cluster, Facts, ServerFacts
from pgregent.operations.doctor.probe_results import Catalog, Probes
from pgregent.operations.doctor.report import run_checks
from pgregent.operations.standby_cluster.decisions.readiness import Lag, UpstreamFacts
from tests.rigs.api.members import N1, N2, N3, node, primary, standby, with_register
from tests.rigs.api.statuses import changed_status

NAMES = ("n1", "n2", "n3")
MINUTE = 60.0
DAY = 86400.0
MB = 10**6
VERSION = 150013
ASYNCHRONOUS = (SyncSet(primary=N1, k=0, members=(N2, N3), lease=20.0),)

SERVER = ServerFacts(
    replay_paused=False,
    settings={"archive_mode": "on", "max_wal_senders": "10", "max_replication_slots": "10"},
    warnings={},
    walsenders=0,
    slots=(),
    hba=(),
    unarchived_files=0,
    unarchived_for=0.0,
    discards_wal=False,
    loaded_ago=MINUTE,
)
CATALOG = Catalog(
    role_expires_in={},
    checksum_failures={},
    read_only=(),
    file_errors=(),
    unloaded_files=(),
    slot_plugins={},
    installed_libraries=("pgoutput",),
)
UPGRADE = Upgrade(
    id=5,
    phase=UPGRADED,
    bin_dir="/new",
    major=18,
    term=3,
    from_term=1,
    round=1,
    old_system_id="1",
)


def healthy(leader: State | None = None, **of_leaders_node: Any) -> Cluster:
    """Return the cluster as n1 sees it. `leader` replaces n1's state."""
    leader = leader or primary()
    nodes = {
        "n1": node(leader, server_version=lambda: VERSION, **of_leaders_node),
        "n2": node(standby(), server_version=lambda: VERSION),
        "n3": node(standby(N3), server_version=lambda: VERSION),
    }
    statuses = {name: status(one, ProcessIds) for name, one in nodes.items()}
    return Cluster(
        status=statuses["n1"],
        register=leader.register,
        statuses=statuses,
        problems=Statuses(statuses).problems,
        facts=dict.fromkeys(NAMES, Facts(server=SERVER, installed_version=VERSION)),
        probes=dict.fromkeys(NAMES, Probes(catalog=CATALOG)),
    )


def standby_leader() -> State:
    return with_register(
        standby(N1), term=0, is_standby_cluster=True, released=True, sync_sets=ASYNCHRONOUS
    )


def standby_cluster(leader: State | None = None) -> Cluster:
    """Return a standby cluster that lacks nothing of its upstream, with n1 as its leader."""
    cluster = with_facts(healthy(leader or standby_leader()), "n1 n2 n3", setup=Setup())
    return with_facts(cluster, "n1", upstream=UpstreamFacts(setup=Setup(), lag=Lag(seconds=0)))


def found(cluster: Cluster) -> list[str]:
    """Run all checks. Return each finding as "SEVERITY KIND" or "SEVERITY KIND MEMBER", sorted."""
    findings = run_checks(cluster)
    return sorted(" ".join(filter(None, (f.severity, f.kind, f.member))) for f in findings)


def text_of(cluster: Cluster, kind: str) -> str:
    """Return the text of the only finding of this kind."""
    (text,) = (one.text for one in run_checks(cluster) if one.kind == kind)
    return text


# In the following functions, `names` has the names of the changed members, separated by spaces.


def with_facts(cluster: Cluster, names: str, **changes: Any) -> Cluster:
    changed = {name: replace(cluster.facts[name], **changes) for name in names.split()}
    return replace(cluster, facts={**cluster.facts, **changed})


def with_server(cluster: Cluster, names: str, **changes: Any) -> Cluster:
    for name in names.split():
        cluster = with_facts(cluster, name, server=replace(cluster.servers()[name], **changes))
    return cluster


def with_settings(cluster: Cluster, names: str, **settings: str) -> Cluster:
    for name in names.split():
        merged = {**cluster.servers()[name].settings, **settings}
        cluster = with_server(cluster, name, settings=merged)
    return cluster


def with_probes(cluster: Cluster, names: str, **changes: Any) -> Cluster:
    changed = {name: replace(cluster.probes[name], **changes) for name in names.split()}
    return replace(cluster, probes={**cluster.probes, **changed})


def with_catalog(cluster: Cluster, names: str, **changes: Any) -> Cluster:
    for name in names.split():
        catalog = cast(Catalog, cluster.probes[name].catalog)
        cluster = with_probes(cluster, name, catalog=replace(catalog, **changes))
    return cluster


def with_status(cluster: Cluster, name: str, **changes: Any) -> Cluster:
    """Change a member's own status."""
    own = changed_status(cluster.statuses[name], **changes)
    cluster = replace(cluster, statuses={**cluster.statuses, name: own})
    return replace(cluster, status=own) if name == "n1" else cluster


def with_member(cluster: Cluster, name: str, **changes: Any) -> Cluster:
    """Change what n1 says about a member."""
    members = [write_answer(one) | changes if one.name == name else one for one in cluster.members]
    return with_status(cluster, "n1", members=members)


def never_promoted(cluster: Cluster, name: str) -> Cluster:
    return with_status(cluster, name, tags={"nofailover": True})


def without_agent(cluster: Cluster, name: str) -> Cluster:
    """Return the cluster in which this member's agent has not answered `doctor`."""
    return replace(
        cluster,
        statuses={**cluster.statuses, name: None},
        facts={other: one for other, one in cluster.facts.items() if other != name},
        probes={other: one for other, one in cluster.probes.items() if other != name},
    )
