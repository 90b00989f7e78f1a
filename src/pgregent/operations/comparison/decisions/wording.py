"""Describes a successor's differences from the primary, and the command that removes them."""

import shlex
from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass

from pgregent.operations.comparison.decisions.differences import Difference, compare, compare_rules
from pgregent.operations.comparison.decisions.setup import DYNAMIC, HBA, OVERRIDES, Rule, Setup

_LISTED = 3
_ADDED_MAX = 10
"""How many records a remedy may spell out."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Comparison:
    """A primary and a member that may succeed it. `hosts` are the addresses of all members."""

    primary: str
    theirs: Setup
    member: str
    own: Setup
    hosts: Collection[str] = ()

    def differences(self) -> list[Difference]:
        return compare(self.theirs, self.own, self.hosts)

    def describe(self, difference: Difference) -> str:
        """Say how the member differs, without a secret."""
        name = difference.name
        if difference.is_access:
            return f"{name} " + ", and ".join(self._describe_rules(difference))
        if name in self.own.digests and name in self.theirs.digests:
            own = f"has another value{_source(self.own, name)}"
            return f"{name} {own} than on {self.primary}{_source(self.theirs, name)}"
        own = _value(self.own, name) + _source(self.own, name)
        theirs = f"{_value(self.theirs, name)} on {self.primary}{_source(self.theirs, name)}"
        return f"{name} is {own}, but {theirs}"

    def _describe_rules(self, difference: Difference) -> Iterator[str]:
        if difference.missing:
            yield f"lacks {_listed(difference.missing)} of {self.primary}"
        if difference.extra:
            yield self.describe_extra(difference.extra)
        if difference.swapped:
            first, second = difference.swapped
            yield f"has {first.text!r} after {second.text!r}, unlike {self.primary}"

    def describe_extra(self, rules: Sequence[Rule]) -> str:
        return f"has {_listed(rules)}, which {self.primary} lacks"

    def advise(self, difference: Difference, pending: Collection[str]) -> str:
        """Return the description and the next step."""
        return f"{self.describe(difference)}; {self.next_step(difference, pending)}"

    def next_step(self, difference: Difference, pending: Collection[str]) -> str:
        """Return the remedy, unless the parameter is `pending`, and so awaits a restart."""
        is_pending = difference.name in pending
        return _run("restart", "--pending") if is_pending else self.remedy(difference)

    def remedy(self, *differences: Difference) -> str:
        """Return the command that gives the member the primary's values."""
        names = [one.name for one in differences]
        if names == [HBA] and self._is_enough_to_add(differences[0].missing):
            lines = (word for rule in differences[0].missing for word in ("--add-hba", rule.text))
            return _run("edit-config", *lines)
        for one in differences:
            if file := self._file_with_surplus(one):
                return f"on {self.member}, remove {one.name} from {file}, and {_run('reload')}"
        if not any(map(self._needs_own_files, differences)):
            return _run(*self._equalize, *names)
        if not self.own.file:
            return f"change {', '.join(names)} where it is set for {self.member}, which has no file"
        return f"on {self.member}, {_run(*self._equalize, '-c', self.own.file, *names)}"

    @property
    def _equalize(self) -> tuple[str, ...]:
        return ("equalize",)

    def _needs_own_files(self, difference: Difference) -> bool:
        """Whether the dynamic configuration cannot remove the difference: the member overrides it,
        or the value may be a secret."""
        name = difference.name
        is_secret = name in self.theirs.digests and self.theirs.sources.get(name) != DYNAMIC
        return difference.is_access or is_secret or self.own.sources.get(name) in OVERRIDES

    def _file_with_surplus(self, difference: Difference) -> str:
        """Return the included file that sets a parameter which the primary does not have at all.
        No setting can undo that."""
        name = difference.name
        source = self.own.sources.get(name, "")
        is_unset = name not in self.theirs.values and name not in self.theirs.digests
        return source if is_unset and source not in (DYNAMIC, *OVERRIDES) else ""

    def _is_enough_to_add(self, missing: Sequence[Rule]) -> bool:
        """A record with a hidden part must not get into the dynamic configuration."""
        if len(missing) > _ADDED_MAX or any(rule.digest for rule in missing):
            return False
        return self._is_right_with(missing)

    def _is_right_with(self, missing: Sequence[Rule]) -> bool:
        """Whether both members treat logins as the primary does now, once the dynamic configuration
        has these records."""
        return all(
            rules.dynamic_at is not None
            and not compare_rules(HBA, self.theirs.hba.records, rules.adding(missing), self.hosts)
            for rules in (self.own.hba, self.theirs.hba)
        )


def _value(setup: Setup, name: str) -> str:
    if name in setup.values:
        return repr(setup.values[name])
    return "set" if name in setup.digests else "not set"


def _source(setup: Setup, name: str) -> str:
    return f" (from {setup.sources[name]})" if name in setup.sources else ""


def _listed(rules: Sequence[Rule]) -> str:
    more = f" and {len(rules) - _LISTED} more" if len(rules) > _LISTED else ""
    return ", ".join(repr(rule.text) for rule in rules[:_LISTED]) + more


def _run(*arguments: str) -> str:
    return f"run `{shlex.join(('pgregent', *arguments))}`"
