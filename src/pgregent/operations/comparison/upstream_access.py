"""Gives a member of a standby cluster the access rules of its upstream. The member keeps its own
records: those for its agents and members come first, and the others last. Functions raise Refused.
"""

from collections.abc import Mapping, Sequence
from pathlib import Path

from pgregent.member.config.dynamic import DYNAMIC_HBA
from pgregent.operations.comparison.decisions.setup import HBA, Rule
from pgregent.operations.comparison.decisions.with_upstream import UpstreamComparison
from pgregent.operations.comparison.lockout import require_members_admitted
from pgregent.operations.comparison.messages import Originals
from pgregent.operations.comparison.own_files import OwnFiles
from pgregent.postgres.conf import hba


def dynamic_lines(
    comparison: UpstreamComparison, name: str, stored: Sequence[str], roles: Mapping[str, str]
) -> list[str]:
    """Return the new list for the dynamic configuration, which now has the lines `stored`; none if
    that would not be enough."""
    if not (first := comparison.dynamic_records(name)):
        return []
    if name == HBA:
        rules = comparison.own.hba
        before = [rule.text for rule in rules.records]
        after = [rule.text for rule in rules.adding(first)]
        require_members_admitted(before, after, hosts=comparison.hosts, roles=roles)
    spellings = {hba.parse_record(line): line for line in stored}
    lines = [spellings.get(hba.parse_record(rule.text), rule.text) for rule in first]
    return list(dict.fromkeys([*lines, *stored]))


def change_own_files(
    comparison: UpstreamComparison, name: str, theirs: Originals, own: Originals, files: OwnFiles
) -> Path:
    """Plan the change of the member's file, or of its pg_hba.conf, and return that file."""
    rules = own.setup.rules(name)
    present = own.files[name]
    line_of = _lines_by_rule(theirs, name) | _lines_by_rule(own, name)
    wanted = comparison.wanted(name)
    shared = rules.records[rules.dynamic] if name == HBA else ()
    static = (*rules.records[: rules.dynamic.start], *rules.records[rules.dynamic.stop :])
    static = static if shared else rules.records
    first = [rule for rule in static if comparison.stays_first(rule)]
    placed = {*first, *wanted}
    last = [rule for rule in static if rule not in placed]
    # `edit-config --add-hba` is meant to add a record before those for other clients.
    if comparison.would_serve(name, [*first, *shared, *wanted, *last]):
        above, below = first, [*wanted, *last]
    else:
        above, below = [*first, *wanted], last
    before, between, after = ([line_of[rule] for rule in part] for part in (above, shared, below))
    records = [*before, *between, *after]
    if name == HBA:
        require_members_admitted(present.records, records, hosts=comparison.hosts, roles=own.roles)
    is_secret = any(rule.digest for rule in (*above, *below))
    if present.own_lines is None:
        return files.replace_records(name, records, is_secret=is_secret)
    marker = [DYNAMIC_HBA] if name == HBA and rules.dynamic_at is not None else []
    return files.set_lines(name, [*before, *marker, *after], is_secret=is_secret)


def _lines_by_rule(originals: Originals, name: str) -> dict[Rule, str]:
    records = originals.setup.rules(name).records
    return dict(zip(records, originals.files[name].records, strict=True))
