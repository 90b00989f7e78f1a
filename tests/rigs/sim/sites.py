"""Defines the faults of clusters in several sites: a site fails or is cut off, or members move."""

from dataclasses import replace
from itertools import product

from pgregent.core.events import Switchover
from pgregent.core.types.settings import CrossSite
from tests.rigs.sim.chaos import Chaos
from tests.rigs.sim.cluster import Cluster
from tests.rigs.sim.faults import Fault
from tests.rigs.sim.node import Node
from tests.rigs.sim.operators import change_settings
from tests.rigs.sim.tape import Tape

LAYOUTS = ("aab", "abc", "abb", "aabb", "aabbc", "aaab", "abab")
MODES = ("prefer_remote", "remote_only", "balanced", "prefer_remote", "prefer_local", "local_only")
RESUMED_WITHIN = 6.0
"""A commit must be acknowledged within this many seconds after a site is lost."""


def _nodes_in(chaos: Chaos, site: str) -> list[Node]:
    return [node for node in chaos.nodes() if node.settings.site == site]


def _links(one: list[Node], other: list[Node]) -> set[tuple[str, str, str]]:
    pairs = [*product(one, other), *product(other, one)]
    return {(kind, a.name, b.name) for kind in ("peers", "sql") for a, b in pairs if a is not b}


def lose_site(chaos: Chaos) -> bool:
    """Kill all members of one site within a few milliseconds, and start them again later."""
    nodes, silently = _nodes_in(chaos, chaos.node().settings.site), chaos.random.random() < 0.7
    for node in nodes:
        chaos.world.call(chaos.random.uniform(0.0, 0.02), None, _kill, node, silently)
    chaos.later(lambda: [chaos.come_back(node, 1.0) for node in nodes])
    return True


def _kill(node: Node, silently: bool) -> None:
    node.kill(silently=silently)


def isolate_site(chaos: Chaos) -> bool:
    """Cut one site off from the other sites and from the DCS for a while."""
    inside = _nodes_in(chaos, chaos.node().settings.site)
    ends = [(node.name, "dcs") for node in inside]
    to_dcs = {("dcs", *way) for a, b in ends for way in ((a, b), (b, a))}
    chaos.block(_links(inside, [node for node in chaos.nodes() if node not in inside]) | to_dcs)
    return True


def cut_link(chaos: Chaos) -> bool:
    """Cut the link between two sites for a while. Both still reach the DCS."""
    one = chaos.node().settings.site
    others = sorted({node.settings.site for node in chaos.nodes()} - {one})
    if others:
        chaos.block(_links(_nodes_in(chaos, one), _nodes_in(chaos, chaos.random.choice(others))))
    return bool(others)


def move_member(chaos: Chaos) -> bool:
    """Change a member's site, and restart its agent to apply the change."""
    node = chaos.node()
    node.settings = replace(node.settings, site=chaos.random.choice(("a", "b", "c", "")))
    node.say(f"moves to site {node.settings.site or 'none'}")
    node.kill_agent()
    chaos.come_back(node, 1.0)
    return True


def change_mode(chaos: Chaos) -> bool:
    mode = CrossSite(chaos.random.choice(("any", *MODES)))
    chaos.world.say("*", f"the operator wants {mode.value}")
    change_settings(chaos, cross_site=mode)
    return True


def switch_site(chaos: Chaos) -> bool:
    register, agent, site = chaos.register, chaos.node().agent, chaos.random.choice("abc")
    if register is not None and agent is not None:
        agent.node.say(f"is asked for a switchover to site {site}")
        agent.post(Switchover(term=register.term, site=site))
    return register is not None and agent is not None


LOSE, ISOLATE, CUT = "lose a site", "isolate a site", "cut the link between two sites"
FAULTS: dict[str, Fault] = {
    LOSE: lose_site,
    ISOLATE: isolate_site,
    CUT: cut_link,
    "a member changes its site": move_member,
    "change synchronous_cross_site": change_mode,
    "switchover to a site": switch_site,
}


def settings(tape: Tape, *, any_mode: bool) -> dict[str, object]:
    """Choose the settings for sites. Without `any_mode`, choose only among the modes that promise
    to keep each commit in two sites."""
    mode = tape.choose("synchronous_cross_site", *MODES[: len(MODES) if any_mode else 3])
    failback = tape.choose("failback", "", "", "a", "b") if any_mode else ""
    return {"cross_site": CrossSite(mode), "failback_site": failback, "failback_after": 1.0}


def _commits_resume(cluster: Cluster) -> None:
    cluster.run(0.5)
    before = cluster.checker.acked
    if not cluster.run(RESUMED_WITHIN, lambda: cluster.checker.acked > before):
        cluster.checker.broken("L9: no commit is acknowledged after the fault of one site")


def _primary_stays(cluster: Cluster) -> None:
    term = max(cluster.checker.appointed)
    _commits_resume(cluster)
    cluster.run(3.0)
    if max(cluster.checker.appointed) != term:
        cluster.checker.broken("L10: a cut link between two sites has moved the primary")


OUTCOMES = {LOSE: _commits_resume, ISOLATE: _commits_resume, CUT: _primary_stays}
"""This maps each fault to a function that checks the cluster's reaction while the fault lasts."""
