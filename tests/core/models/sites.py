"""Models sync sets that are chosen by site, and what survives the loss of a whole site.

quorum.py shows that elections and changes of the set lose nothing. Here each is one step, and one
commit stands for all. A layout has a letter for each member's site; a capital one is a member that
does not report its site.
"""

from collections.abc import Iterator
from enum import Enum, auto
from itertools import combinations
from typing import NamedTuple

from quorum_state import Rule, Rules


class Bug(Enum):
    """Bugs that are injected into the model, which must find each."""

    NONE = auto()
    ANY_STANDBY_CONFIRMS = auto()
    ALL_LOCAL_STANDBYS_FILL_THE_COUNT = auto()
    UNKNOWN_SITE_IS_REMOTE = auto()
    FIRST_SET_CHOSEN_FOR_THE_OLD_PRIMARY = auto()
    ONLY_THE_LAST_SET_JUDGED = auto()
    ONE_REMOTE_MEMBER_IS_ENOUGH = auto()
    DROP_BEFORE_BARRIER = auto()


class State(NamedTuple):
    """`holders` have the acknowledged commit; nobody has before it is made."""

    layout: str
    rules: Rules
    applied: Rule | None
    holders: frozenset[int]
    lost: str
    """The site that is down."""
    losses: int
    moves: int
    missed_remote: bool = False
    """Whether a set was chosen that leaves commits in one site, although another was available."""

    @property
    def primary(self) -> int:
        return self.rules[-1].writer

    def outside(self, site: str) -> frozenset[int]:
        return frozenset(i for i, own in enumerate(self.layout) if own.lower() != site)


Step = tuple[str, State]


def satisfies(rule: Rule, voters: frozenset[int]) -> bool:
    return rule.writer in voters or len(rule.members & voters) > len(rule.members) - rule.k


class Sites:
    """`prefer_remote`. `remote_only` has a part of its steps."""

    def __init__(
        self, layout: str, bug: Bug = Bug.NONE, *, k: int = 1, losses: int = 2, moves: int = 0
    ) -> None:
        self.bug, self.k = bug, k
        self.initial = State(
            layout, (Rule(0, 0, frozenset()),), None, frozenset(), "", losses, moves
        )

    def is_remote(self, s: State, i: int, writer: int) -> bool:
        one, other = s.layout[i], s.layout[writer]
        is_known = one.islower() and other.islower()
        return one != other and (is_known or self.bug is Bug.UNKNOWN_SITE_IS_REMOTE)

    def chosen(self, s: State, writer: int, able: frozenset[int]) -> State:
        """Append the set for these standbys."""
        home = s.primary if self.bug is Bug.FIRST_SET_CHOSEN_FOR_THE_OLD_PRIMARY else writer
        remote = {i for i in able if self.is_remote(s, i, home)}
        fill = sorted(able - remote)
        is_short = len(remote) < self.k and self.bug is Bug.ALL_LOCAL_STANDBYS_FILL_THE_COUNT
        if remote and not is_short and self.bug is not Bug.ANY_STANDBY_CONFIRMS:
            fill = fill[: max(0, self.k - len(remote))]
        members = frozenset({*remote, *fill})
        rule = Rule(writer, min(self.k, len(members)), members)
        missed = any(self.is_remote(s, i, writer) for i in able) and not self.spans(s, rule)
        return s._replace(rules=(*(r for r in s.rules if r != rule), rule), missed_remote=missed)

    def spans(self, s: State, rule: Rule) -> bool:
        remote = sum(self.is_remote(s, i, rule.writer) for i in rule.members)
        if self.bug is Bug.ONE_REMOTE_MEMBER_IS_ENOUGH:
            return remote > 0
        return len(rule.members) - remote < rule.k

    def reports_protection(self, s: State) -> bool:
        judged = s.rules[-1:] if self.bug is Bug.ONLY_THE_LAST_SET_JUDGED else s.rules
        is_open = all(rule.writer == s.primary for rule in s.rules)
        return is_open and all(self.spans(s, rule) for rule in judged)

    def actions(self, s: State) -> Iterator[Step]:
        up, sites = s.outside(s.lost), sorted(set(s.layout.lower()))
        yield from self.serves(s, up - {s.primary}) if s.primary in up else self.elects(s, up)
        if s.lost:
            yield f"site {s.lost} returns", s._replace(lost="")
        for site in sites if s.losses and not s.lost else ():
            yield f"site {site} fails", s._replace(lost=site, losses=s.losses - 1)
        for i in up if s.moves and not s.lost else ():
            for site in sites:
                layout = s.layout[:i] + site + s.layout[i + 1 :]
                yield f"{i} moves to site {site}", s._replace(layout=layout, moves=s.moves - 1)

    def serves(self, s: State, standbys: frozenset[int]) -> Iterator[Step]:
        """Links fail too: the primary may find any of its running standbys available."""
        last = s.rules[-1]
        if s.applied is not None and not s.holders:
            for some in combinations(sorted(s.applied.members & standbys), s.applied.k):
                yield f"{some} confirm", s._replace(holders=frozenset({s.primary, *some}))
        for i in sorted(standbys - s.holders) if s.holders else ():
            yield f"{i} receives the commit", s._replace(holders=s.holders | {i})
        yield "applies the set", s._replace(applied=last)
        is_through = not s.holders or len(s.holders & last.members) >= last.k
        if s.applied == last and (is_through or self.bug is Bug.DROP_BEFORE_BARRIER):
            yield "drops the older sets", s._replace(rules=(last,))
        for size in range(len(standbys) + 1) if len(s.rules) == 1 else ():
            for able in combinations(sorted(standbys), size):
                yield f"finds {able} available", self.chosen(s, s.primary, frozenset(able))

    def elects(self, s: State, voters: frozenset[int]) -> Iterator[Step]:
        """Any voter can win, since it first fetches the WAL that it lacks."""
        if all(satisfies(rule, voters) for rule in s.rules):
            for winner in sorted(voters):
                holders = s.holders | {winner} if s.holders & voters else s.holders
                after = self.chosen(s, winner, voters - {winner})
                yield f"{winner} is elected", after._replace(holders=holders, applied=None)

    def broken(self, s: State) -> str | None:
        if s.holders and s.primary not in s.holders:
            return "S1: the primary lacks the commit"
        if s.missed_remote:
            return "L9: commits stay in one site, although another is available"
        for site in set(s.layout.lower()) if self.reports_protection(s) else ():
            if s.holders and not s.holders & s.outside(site):
                return f"S11: the commit is only in site {site}"
            if not all(satisfies(rule, s.outside(site)) for rule in s.rules):
                return f"S11: nobody could be elected without site {site}"
        return None
