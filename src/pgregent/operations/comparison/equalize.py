"""Makes the primary's values the cluster's, or an upstream's values its standby cluster's.

A value that cannot be a secret goes into the dynamic configuration. A possible secret, the access
rules, and a value that a standby overrides need that standby's files, which only a command on its
host changes. Functions raise Refused and Unavailable.
"""

from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

from pgregent.common.client.statuses import Statuses
from pgregent.common.messages.configuration import ReloadFile
from pgregent.core.errors import Refused, Unavailable
from pgregent.core.types.unapplied import NOT_APPLIED
from pgregent.member.agent.dynamic_config import merge_patch
from pgregent.member.config.closest_name import did_you_mean
from pgregent.member.config.dynamic import DYNAMIC_HBA
from pgregent.member.config.shown_values import is_harmless_parameter
from pgregent.member.config.types import parameter_text
from pgregent.member.server.conf.in_effect import is_same
from pgregent.member.server.conf.manual_edits import how_to_keep
from pgregent.operations.client.added_hba import require_hba_addable
from pgregent.operations.client.dynamic_config import (
    StoredConfig,
    find_unapplied,
    format_unapplied,
    read_stored,
    store_config,
)
from pgregent.operations.client.output import say, warn
from pgregent.operations.client.target import Target, poll_agents_or_fail
from pgregent.operations.comparison import upstream_access
from pgregent.operations.comparison.client import (
    UPSTREAM_S,
    compare_members,
    compare_with_upstream,
    pending_restart,
    successors,
)
from pgregent.operations.comparison.decisions.differences import Difference
from pgregent.operations.comparison.decisions.setup import (
    ALTER_SYSTEM,
    HBA,
    IDENT,
    MEMBER_FILE,
    OVERRIDES,
)
from pgregent.operations.comparison.decisions.with_upstream import UPSTREAM, UpstreamComparison
from pgregent.operations.comparison.decisions.wording import Comparison
from pgregent.operations.comparison.lockout import require_members_admitted
from pgregent.operations.comparison.messages import Originals, ReadOriginals
from pgregent.operations.comparison.own_files import OwnFiles

_AGENT_S = 30.0
"""Seconds to wait for an agent, which validates the parameters with PostgreSQL."""


@dataclass(slots=True, kw_only=True)
class Equalization:
    """What the command will change. `steps` says that without secrets."""

    stored: StoredConfig
    steps: list[str] = field(default_factory=list[str])
    parameters: dict[str, str] = field(default_factory=dict[str, str])
    """The new values of the dynamic configuration."""
    lists: dict[str, list[str]] = field(default_factory=dict[str, list[str]])
    """Its new pg_hba and pg_ident."""
    own_files: OwnFiles | None = None

    @property
    def section(self) -> dict[str, Any]:
        return self.stored.config.get("postgresql") or {}

    @property
    def shared(self) -> dict[str, Any]:
        """The parameters in the stored configuration, with their keys as they are spelled."""
        return self.section.get("parameters") or {}

    def is_stored(self, name: str, value: str) -> bool:
        given = (one for key, one in self.shared.items() if key.lower() == name and one is not None)
        return any(is_same(parameter_text(one), value) for one in given)


def _chosen(comparison: Comparison, names: Collection[str]) -> list[Difference]:
    found = comparison.differences()
    return [one for one in found if (one.name in names if names else not one.is_tuning)]


def _leader(target: Target, statuses: Statuses) -> str:
    if (leader := statuses.leader) is None:
        why = statuses.judged.why
        raise Unavailable(f"cluster {target.scope}", f"there is no primary: {why}")
    return leader


def make_plan(target: Target, names: Collection[str], *, of_upstream: bool = False) -> Equalization:
    """Plan for these settings; without any, for all that clients would notice. Changes nothing."""
    statuses = poll_agents_or_fail(target)
    leader = _leader(target, statuses)
    compare = compare_with_upstream if of_upstream else compare_members
    comparisons = compare(target, statuses, leader, successors(statuses)).comparisons
    _require_known(names, comparisons)
    pending = set[str]() if of_upstream else pending_restart(statuses, leader)
    differences = [
        (one, found)
        for one in comparisons
        for found in _chosen(one, names)
        if found.name not in pending | pending_restart(statuses, one.member)
    ]
    plan = Equalization(stored=read_stored(target))
    if not differences:
        return plan
    differing = sorted({found.name for _, found in differences})
    asked = ReadOriginals(names=differing, of_upstream=of_upstream)
    theirs = target.ask(leader, asked, UPSTREAM_S)
    local = _find_local(target, comparisons)
    for comparison, found in differences:
        files = local if local and local.server.name == comparison.member else None
        if not found.is_access:
            plan.steps += _plan_parameter(plan, comparison, found.name, theirs, files)
        elif isinstance(comparison, UpstreamComparison):
            plan.steps += _plan_upstream_access(
                target, plan, comparison, found, theirs=theirs, files=files
            )
        elif files:
            own = target.ask(comparison.member, ReadOriginals(names=[found.name]))
            step = _plan_access(comparison, found.name, theirs, own, files)
            plan.steps.append(f"{step}; its {comparison.describe(found)}")
    if HBA in plan.lists:
        require_hba_addable(target, plan.stored.config)
    plan.own_files = local if local and local.is_concerned else None
    return plan


def _require_known(names: Collection[str], comparisons: Sequence[Comparison]) -> None:
    setups = [setup for one in comparisons for setup in (one.theirs, one.own)]
    known = {HBA, IDENT}.union(*({*one.values, *one.digests} for one in setups))
    for name in names if setups else ():
        if name not in known:
            raise Refused(
                f"{name!r} is unknown, or belongs to a host{did_you_mean(name, known)}; `pgregent "
                "doctor` names the settings that differ"
            )


def _find_local(target: Target, comparisons: Sequence[Comparison]) -> OwnFiles | None:
    """Return the files of the standby whose own file selects the cluster. A copy does not count,
    since it may be on another member's host."""
    origin = Path(target.origin)
    paths = {one.member: Path(one.own.file).resolve() for one in comparisons if one.own.file}
    if origin.resolve() not in paths.values():
        return None
    files = OwnFiles.of(origin)
    return files if paths.get(files.server.name) == origin.resolve() else None


def _plan_parameter(
    plan: Equalization, comparison: Comparison, name: str, theirs: Originals, files: OwnFiles | None
) -> Iterator[str]:
    source = comparison.own.sources.get(name)
    value = theirs.values.get(name)
    is_default = name not in theirs.setup.sources and comparison.primary != UPSTREAM
    is_default_enough = is_default and source in OVERRIDES
    if value is not None and (is_default_enough or plan.is_stored(name, value)):
        value = None
    if value is not None and (not value or is_harmless_parameter(name, value)):
        if name not in plan.parameters:
            yield f"set {name} to {value!r} in the dynamic configuration"
        plan.parameters[name] = value
        value = None
    if files is None:
        return
    if source == ALTER_SYSTEM:
        files.reset_altered(name)
        yield f"run ALTER SYSTEM RESET {name} on {comparison.member}"
    if value is not None:
        file = files.set_parameter(name, value, is_secret=True)
        yield f"set {name} in {file} to the value of {comparison.primary}, which may be a secret"
    elif source == MEMBER_FILE or (source == ALTER_SYSTEM and files.has_parameter(name)):
        yield f"remove {name} from {files.set_parameter(name, None)}"


def _plan_upstream_access(
    target: Target,
    plan: Equalization,
    comparison: UpstreamComparison,
    found: Difference,
    *,
    theirs: Originals,
    files: OwnFiles | None,
) -> Iterator[str]:
    name = found.name
    why = f"on {comparison.member}, {comparison.describe(found)}"
    stored: list[str] = plan.section.get(name) or []
    if lines := upstream_access.dynamic_lines(comparison, name, stored, theirs.roles):
        if plan.lists.setdefault(name, lines) is lines:
            yield f"put the upstream's records into the dynamic postgresql.{name}; {why}"
    elif files:
        own = target.ask(comparison.member, ReadOriginals(names=[name]))
        current = replace(comparison, theirs=theirs.setup, own=own.setup)
        file = upstream_access.change_own_files(current, name, theirs, own, files)
        yield f"put the upstream's records into {file}; {why}"


def _plan_access(
    comparison: Comparison, name: str, theirs: Originals, own: Originals, files: OwnFiles
) -> str:
    """The member keeps its records for other members' agents, which the primary may not need."""
    wanted = theirs.files[name]
    present = own.files[name]
    if wanted.is_edited:
        raise Refused(
            f"{name}.conf of {comparison.primary} has manual changes, which its agent will "
            f"overwrite; {how_to_keep(Path(f'{name}.conf'))}; to drop them, run `pgregent reload`"
        )
    their_rules = theirs.setup.rules(name).records
    kept = [
        line
        for rule, line in zip(own.setup.rules(name).records, present.records, strict=True)
        if rule.is_for_agent_on(comparison.hosts) and rule not in their_rules
    ]
    records = [*kept, *wanted.records]
    if name == HBA:
        require_members_admitted(present.records, records, hosts=comparison.hosts, roles=own.roles)
    is_secret = any(rule.digest for rule in their_rules)
    if wanted.own_lines is None and present.own_lines is None:
        file = files.replace_records(name, records, is_secret=is_secret)
        return f"give {file} the records of {comparison.primary}"
    lines = wanted.records if wanted.own_lines is None else wanted.own_lines
    if kept:
        lines = [*kept, *(lines or [DYNAMIC_HBA])]
    if present.own_lines is not None and [*present.own_lines] == [*lines] and not present.is_edited:
        raise Refused(
            f"{name} differs in a file that a line of the dynamic configuration names: copy that "
            f"file from {comparison.primary} to {comparison.member}, and run `pgregent reload`"
        )
    file = files.set_lines(name, lines, is_secret=is_secret)
    if not lines:
        return f"remove postgresql.{name} from {file}"
    return f"set postgresql.{name} in {file} to the lines of {comparison.primary}"


def carry_out(target: Target, plan: Equalization) -> None:
    """Store the values first, so that a member never falls back to a third one in between."""
    if plan.parameters or plan.lists:
        spellings = {key.lower(): key for key in plan.shared}
        changes = {spellings.get(name, name): value for name, value in plan.parameters.items()}
        section = {**plan.lists, **({"parameters": changes} if changes else {})}
        config = merge_patch(plan.stored.config, {"postgresql": section})
        store_config(target, plan.stored, config, _AGENT_S)
        say("Configuration changed")
    if plan.own_files:
        _change_member(target, plan.own_files)
    for one, members in find_unapplied(target, plan.stored.answering, dynamic=True).items():
        if one.kind in (NOT_APPLIED, "not_checked"):
            warn(format_unapplied(one, members))


def _change_member(target: Target, files: OwnFiles) -> None:
    """ALTER SYSTEM comes last, once the agent has accepted the files."""
    name = files.server.name
    for copy in files.write():
        say(f"Saved the earlier file as {copy}")
    try:
        target.ask(name, ReloadFile(), _AGENT_S)
    except Refused as refused:
        files.undo()
        raise Refused(f"{refused}; its files are as before") from None
    except Unavailable as error:
        raise _unfinished(files, error) from None
    try:
        if files.run_resets():
            target.ask(name, ReloadFile(), _AGENT_S)
    except (Refused, Unavailable) as error:
        raise _unfinished(files, error) from None


def _unfinished(files: OwnFiles, error: Exception) -> Unavailable:
    """The agent may have loaded the files already, so they are not put back."""
    name = files.server.name
    changed = "".join(f"{file} stays changed; " for file in files.changed)
    return Unavailable(
        f"member {name}",
        f"could not finish the change: {error}; {changed}once the member answers, run `pgregent "
        f"reload {name}`, and then this command again",
    )


def report_rest(target: Target, names: Collection[str], *, of_upstream: bool = False) -> bool:
    """Print what still differs, with its remedy. Return True if nothing does."""
    statuses = poll_agents_or_fail(target)
    leader = _leader(target, statuses)
    silent = [name for name, status in statuses.by_node.items() if status is None]
    compare = compare_with_upstream if of_upstream else compare_members
    compared = compare(target, statuses, leader, [*successors(statuses), *silent])
    rest = [f"{name}: could not compare it: {why}" for name, why in compared.failures.items()]
    for one in compared.comparisons:
        pending = pending_restart(statuses, one.primary, one.member)
        rest += (f"{one.member}: {one.advise(found, pending)}" for found in _chosen(one, names))
    for line in rest:
        warn(f"warning: {line}")
    if not rest:
        model = UPSTREAM if of_upstream else leader
        say(f"Every successor has the {', '.join(names) or 'settings'} of {model}")
    return not rest
