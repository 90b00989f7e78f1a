"""Carries out the web page's actions with the commands' own functions and signed requests, so that
both get the same checks. These functions block, and raise Refused and Unavailable."""

from collections.abc import Callable, Iterator, Mapping
from dataclasses import replace
from typing import Any, cast

from pgregent.common.client.client import Client
from pgregent.common.client.statuses import Statuses
from pgregent.common.messages.operations import ReinitializeMember, RestartServer, StartSwitchover
from pgregent.common.messages.progress import Operation
from pgregent.common.messages.request import Request
from pgregent.common.messages.status import RUNNING, Status
from pgregent.common.messages.warmup import WarmUp, WarmupProgress
from pgregent.core.errors import Refused, Unavailable
from pgregent.core.types.operation_kinds import REINIT, RESTART, SWITCHOVER
from pgregent.member.agent.dynamic_config import merge_patch
from pgregent.member.api.node import Node
from pgregent.member.config.shown_values import redact_dynamic
from pgregent.operations.client import dynamic_config
from pgregent.operations.client.follow import describe_outage, find_progress, raise_if_failed
from pgregent.operations.client.members import require_member, require_status
from pgregent.operations.client.running_work import running_work_warnings
from pgregent.operations.client.target import Target, poll_agents, poll_agents_or_fail
from pgregent.operations.client.unlogged import (
    endangered_tables,
    primary_checks_losses,
    require_no_loss,
)
from pgregent.operations.comparison.client import difference_warnings
from pgregent.operations.rolling.readiness import Duty, why_not_back, works
from pgregent.operations.rolling.restart import ACCEPT_TIMEOUT_S
from pgregent.operations.web_page import action_requests as page


def target_of(node: Node, client: Client) -> Target:
    """Return this agent's cluster. The agent itself comes first, and so stores a configuration."""
    own = node.state.me.name
    agents = dict(sorted(node.agents.items(), key=lambda item: item[0] != own))
    return Target(
        scope=node.scope, origin=own, agents=agents, key=lambda: client.key, tls=client.tls
    )


def _look(target: Target, asked: page.OnMember) -> tuple[Statuses, Status]:
    """Return all statuses and the member's, unless the situation has changed."""
    statuses = poll_agents_or_fail(target)
    require_member("member", asked.member, statuses)
    status = require_status(asked.member, statuses.by_node[asked.member])
    asked.confirmed.require_current(status)
    return statuses, status


def _require_leader(statuses: Statuses) -> str:
    if (leader := statuses.leader) is None:
        raise Unavailable("cluster", f"there is no primary: {statuses.judged.why}")
    return leader


def _preview(target: Target, asked: page.Preview) -> page.Warnings:
    statuses, status = _look(target, asked)
    found: list[str] = []
    if asked.operation == "switchover":
        if tables := endangered_tables(target, statuses):
            found.append(f"Warning: {tables}\nIt is refused unless you give up their rows.")
        found += running_work_warnings(target, statuses, filter(None, [statuses.primary]))
        found += difference_warnings(target, statuses, asked.member)
    elif asked.operation == "restart":
        found += running_work_warnings(target, statuses, [asked.member])
    elif asked.operation == "reinitialize" and status.repairs_in_place:
        found.append(
            f"Warning: a replica method has `keep_data`, so {asked.member} is stopped first, and "
            "its data is overwritten. It cannot serve or take over until the repair is complete."
        )
    return page.Warnings(warnings=found)


def _restart(target: Target, asked: page.Restart) -> page.Begun:
    name = asked.member
    _, status = _look(target, asked)
    request = RestartServer(
        started_at=status.started_at,
        terminate=asked.terminate,
        trial=not asked.no_trial,
        confirmed=asked.confirmed,
    )
    started = target.ask(name, request, ACCEPT_TIMEOUT_S)
    restart = replace(Operation.of(RESTART, status), id=started.id)
    return page.Begun(operation=restart, has_streamed=works(status))


def _reinitialize(target: Target, asked: page.Reinitialize) -> page.Begun:
    _, status = _look(target, asked)
    request = ReinitializeMember(incarnation=status.own.incarnation, confirmed=asked.confirmed)
    started = target.ask(asked.member, request)
    return page.Begun(operation=replace(Operation.of(REINIT, status), id=started.id))


def _warm(target: Target, asked: page.WarmCandidate) -> WarmupProgress:
    statuses, _ = _look(target, asked)
    request = WarmUp(
        ticket=asked.ticket, term=asked.confirmed.term, candidate=asked.member, site=""
    )
    try:
        return target.ask(_require_leader(statuses), request)
    except (Refused, Unavailable) as error:  # A primary that is unwell is a reason to switch over.
        return WarmupProgress(is_done=True, text=str(error))


def _switch_over(target: Target, asked: page.SwitchOver) -> page.Begun:
    statuses, _ = _look(target, asked)
    leader = _require_leader(statuses)
    term = asked.confirmed.term
    is_checked_there = primary_checks_losses(statuses)
    if not (is_checked_there or asked.empty_unlogged_tables):
        require_no_loss(target, statuses)
    request = StartSwitchover(
        term=term,
        candidate=asked.member,
        terminate=asked.terminate,
        empty_unlogged_tables=asked.empty_unlogged_tables and is_checked_there,
    )
    started = target.ask(leader, request)
    return page.Begun(operation=replace(Operation.of_switchover(leader, request), id=started.id))


def _follow(target: Target, asked: page.Follow) -> page.Progress:
    return page.Progress(step=_next_step(asked.begun, poll_agents(target)))


def _next_step(begun: page.Begun, statuses: Statuses) -> str:
    """Return what is left to do; empty after a success. Raises Unavailable after a failure."""
    operation = begun.operation
    name = operation.member
    if (progress := find_progress(operation, statuses, has_begun=True)) is None:
        return f"the agent of {name} does not answer"
    found = progress.operation
    raise_if_failed(operation, found)
    if found.outcome == RUNNING:
        return found.step if operation.kind == SWITCHOVER else f"{name}: {found.step}"
    if operation.kind == RESTART:
        duty = Duty(has_streamed=begun.has_streamed)
        if why := why_not_back(name, progress.status, duty, is_relied_on=False):
            return why
    affects_writes = operation.kind == SWITCHOVER or name == statuses.primary
    return describe_outage(statuses) if affects_writes else ""


def _configure(target: Target, asked: page.Configure) -> page.Warnings:
    stored = dynamic_config.read_stored(target)
    before = stored.config
    views = (before, redact_dynamic(before).shown)
    first, second = (set(_outdated_keys(asked.patch, asked.shown, view)) for view in views)
    if outdated := first & second:
        raise Refused(
            f"{', '.join(sorted(outdated))} has been changed in the meantime, so nothing was "
            "stored; open the editor again, or use `pgregent edit-config`",
            "config_changed",
        )
    after = merge_patch(before, asked.patch)
    dynamic_config.store_config(target, stored, after, dynamic_config.STORE_S)
    found = dynamic_config.find_unapplied(target, stored.answering, dynamic=True)
    return page.Warnings(
        warnings=[
            *dynamic_config.stored_warnings(before, after),
            *dynamic_config.unapplied_warnings(found, dynamic_config.as_patch(before, after)),
        ]
    )


def _outdated_keys(
    patch: Mapping[str, Any], shown: Mapping[str, Any], stored: Mapping[str, Any]
) -> Iterator[str]:
    """Yield the patched keys whose stored value is not the one that the dialog has shown."""
    for key, new in patch.items():
        values: tuple[Any, ...] = (new, shown.get(key, {}), stored.get(key, {}))
        if all(isinstance(value, dict) for value in values):
            sections = cast(tuple[dict[str, Any], ...], values)
            yield from (f"{key}.{inner}" for inner in _outdated_keys(*sections))
        elif shown.get(key) != stored.get(key):
            yield key


ANSWERS: Mapping[type[Request[object]], Callable[[Target, Any], object]] = {
    page.Preview: _preview,
    page.Restart: _restart,
    page.Reinitialize: _reinitialize,
    page.WarmCandidate: _warm,
    page.SwitchOver: _switch_over,
    page.Follow: _follow,
    page.Configure: _configure,
}
