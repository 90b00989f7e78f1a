"""Collects the status and the facts of all agents, and runs the checks of `pgregent doctor`."""

import ssl
from collections.abc import Mapping
from dataclasses import replace

from pgregent.common.client.client import Client, collect
from pgregent.common.client.replies import Declined
from pgregent.common.client.statuses import fetch_statuses, with_checked_dcs
from pgregent.common.messages.request import Request
from pgregent.common.ports.keyring import Key
from pgregent.common.ports.unchecked import Unchecked
from pgregent.core import codec
from pgregent.core.errors import Unavailable
from pgregent.member.config.parse_thread import run_in_parse_thread
from pgregent.member.health.finding_kinds import INTERNAL_ERROR
from pgregent.member.health.findings import Finding, finding, worst_first
from pgregent.operations.doctor.facts import Cluster, Facts
from pgregent.operations.doctor.messages import GatherFacts, GatherRegularFacts, RunProbes
from pgregent.operations.doctor.probe_results import Probes
from pgregent.operations.doctor.report import run_checks

_ANSWERS = {
    Facts: (7.0, "more than its status"),
    Probes: (35.0, "starts and logins"),
}
"""The seconds to wait for each answer, which exceed the agent's own limit, and its subject."""


async def examine(
    agents: Mapping[str, tuple[str, int]],
    key: Key,
    tls: ssl.SSLContext | None,
    *,
    probe: bool = True,
) -> tuple[list[Finding], Cluster | None]:
    """Return the findings about the cluster of these agents, and the facts behind them (None if no
    agent answered)."""
    findings, cluster = await _gather(GatherFacts(), agents, key, tls)
    if cluster is None:
        return findings, None
    # Only now: the probes' load and connections would distort the facts.
    probed = {n: agents[n] for n, one in cluster.facts.items() if probe and one.access is not None}
    probes, defects = await _ask_all(RunProbes(), probed, key, tls)
    cluster = replace(cluster, probes=probes)
    return worst_first([*run_checks(cluster), *findings, *defects]), cluster


async def ask_for_probes(
    agents: Mapping[str, tuple[str, int]],
    key: Key,
    tls: ssl.SSLContext | None,
    *,
    only_logins: bool = False,
) -> dict[str, Probes]:
    """Have the agents run their probes now. An agent that cannot gives an empty result."""
    return (await _ask_all(RunProbes(only_logins=only_logins), agents, key, tls))[0]


async def examine_regularly(
    agents: Mapping[str, tuple[str, int]],
    key: Key,
    tls: ssl.SSLContext | None,
    known: Mapping[str, Probes],
) -> tuple[list[Finding], Cluster | None]:
    """Like `examine`, but with the results of the agents' own last probes. The `known` results
    stand in for those of an agent that is down, or has not probed since it started."""
    findings, cluster = await _gather(GatherRegularFacts(), agents, key, tls)
    if cluster is None:
        return findings, None
    probes = {name: one for name, one in known.items() if name in agents}
    probes |= {name: one.probes for name, one in cluster.facts.items() if one.probes is not None}
    cluster = replace(cluster, probes=probes)
    return worst_first([*await run_in_parse_thread(run_checks, cluster), *findings]), cluster


async def _gather(
    asked: Request[Facts],
    agents: Mapping[str, tuple[str, int]],
    key: Key,
    tls: ssl.SSLContext | None,
) -> tuple[list[Finding], Cluster | None]:
    """Return the findings about the requests themselves, and the statuses and facts."""
    statuses = await with_checked_dcs(await fetch_statuses(agents, tls), agents, tls)
    if statuses.best is None:
        names = ", ".join(f"{name} at {host}:{port}" for name, (host, port) in agents.items())
        why = "; ".join(statuses.unsupported.values()) or f"no answer from {names}"
        return [finding("no_agent", None, f"nothing was checked: {why}")], None
    able = {n: agents[n] for n, one in sorted(statuses.by_node.items()) if one}
    facts, defects = await _ask_all(asked, able, key, tls)
    register = statuses.register
    cluster = Cluster(statuses.judged, register, statuses.by_node, statuses.problems, facts)
    return defects, replace(cluster, unsupported=statuses.unsupported)


async def _ask_all[T: (Facts, Probes)](
    asked: Request[T], agents: Mapping[str, tuple[str, int]], key: Key, tls: ssl.SSLContext | None
) -> tuple[dict[str, T], list[Finding]]:
    """Return each agent's answer, or one that says why there is none. Also return a finding for
    each agent that failed because of a bug."""
    cls = asked.answer_type()
    limit, what = _ANSWERS[cls]

    async def ask(name: str) -> T:
        reply = await Client(key, tls).post(name, agents[name], asked, limit)
        body = reply.expect_success().body
        return await run_in_parse_thread(codec.decode, cls, body, "its agent's answer")

    results = await collect({name: ask(name) for name in agents})
    answers = dict(results.answers)
    defects: list[Finding] = []
    for name, error in results.failures.items():
        if error.code == INTERNAL_ERROR:
            text = f"could not check {what} because of a bug in pgregent; see its agent's log"
            defects.append(finding(INTERNAL_ERROR, name, text))
            answers[name] = cls()
        else:
            why = error.reason if isinstance(error, Declined | Unavailable) else str(error)
            answers[name] = cls(unchecked=(Unchecked(what=what, why=why),))
    return {name: answers[name] for name in agents}, defects
