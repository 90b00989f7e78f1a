"""Decides which findings prevent an operation.

An obstacle is a `Finding`. Each operation has a `Policy` with the kinds that block it, and
`cli.options.accept_option` makes its `--accept KIND` from that.
"""

import shlex
from collections.abc import Collection, Iterable
from dataclasses import dataclass

from pgregent.core.errors import Bug
from pgregent.member.health.finding_kinds import CRITICAL, NOTE
from pgregent.member.health.findings import Finding


@dataclass(frozen=True, slots=True, kw_only=True)
class Policy:
    """The kinds of findings that block one operation. "setting:NAME" stands for all kinds that
    begin with "setting:", each of which is accepted by itself."""

    firm: tuple[str, ...]
    """Those that nothing overrides."""
    acceptable: tuple[str, ...] = ()
    """Those that the operator may override."""

    def is_acceptable(self, kind: str) -> bool:
        family, _, name = kind.partition(":")
        return (f"{family}:NAME" if name else kind) in self.acceptable

    def obstacle(self, kind: str, text: str, member: str | None = None) -> Finding:
        """Return a finding of the operation's own check. `text` includes the remedy."""
        # A kind that the policy lacks would block nothing.
        if kind not in self.firm and not self.is_acceptable(kind):
            raise Bug(f"the operation's policy lacks the kind {kind}")
        return Finding(kind=kind, severity=CRITICAL, member=member, text=text, remedy="")

    def blocking(
        self, findings: Iterable[Finding], accepted: Collection[str] = ()
    ) -> list[Finding]:
        """Return the findings that prevent the operation, in spite of the `accepted` kinds."""
        return [
            one
            for one in findings
            if one.kind in self.firm or (self.is_acceptable(one.kind) and one.kind not in accepted)
        ]

    def explain(self, one: Finding) -> str:
        """Describe an obstacle, and name the option that overrides it, if there is one."""
        if not self.is_acceptable(one.kind):
            return describe(one)
        return f"{describe(one)} (or use --accept {shlex.quote(one.kind)})"


def note(text: str) -> Finding:
    """Return a finding that the operator should read, and that blocks no operation."""
    return Finding(kind=NOTE, severity=NOTE, member=None, text=text, remedy="")


def describe(one: Finding) -> str:
    """Return a finding as one line, with its member and its remedy."""
    member = f"{one.member}: " if one.member else ""
    return f"{member}{one.text}; {one.remedy}" if one.remedy else f"{member}{one.text}"
