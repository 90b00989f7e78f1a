"""Models the lease, which limits how long a primary may serve, in discrete time.

Node a is the primary of term 1. With synchronous replication the seals protect its commits, and the
model checks how long it answers reads after a new primary, unknown to it, has begun to serve. With
asynchronous replication the model checks commits too: a member that is elected without a's WAL must
be sure that a acknowledges nothing more. When the lease ends, the guard only suspends PostgreSQL,
and a later deadline resumes it.

What the model leaves out, and why that is safe:

* Times are ages in ticks, and all ages from the longest lease on are equal. A step takes no time,
  and any number of steps fits between two ticks.
* A frozen or cut-off agent or peer takes no step. The guard runs whenever the machine does.
* The guard never kills a suspended server, and the agent always sends the latest deadline that the
  lease allows. Both let the server run as long as possible.
* A reply is made at the moment of the request, and may arrive late: a grant made later would allow
  more. A lost reply is replaced by the next one; a reply without a grant is ignored. So is a reply
  to a request that is no younger than the last one answered, because it would extend nothing.
* There is one new primary, and it serves as soon as it is elected, which is the worst case.
* Sync sets are dropped without a barrier: that loses commits (sync_set_change.py), but does not
  affect the lease.
"""

from collections.abc import Iterator
from enum import Enum, auto
from typing import Any, NamedTuple


class Bug(Enum):
    """Bugs that are injected into the model, which must find each."""

    NONE = auto()
    COUNTED_FROM_THE_REPLY = auto()
    GRANT_OF_ANY_TERM = auto()
    GRANT_BY_A_SEALED_MEMBER = auto()
    NEWEST_OF_K_GRANTS = auto()
    GRANTS_UNDER_ANY_LISTED_RULE = auto()
    READ_OF_A_FOLLOWER = auto()
    READ_OF_AN_ELECTION = auto()
    DEADLINE_NOT_TOLD = auto()
    DROP_BEFORE_THE_GUARD_IS_TOLD = auto()
    CLOCK_STOPS_IN_SUSPEND = auto()
    COUNTED_FROM_WAKING_UP = auto()
    APPOINTED_BEFORE_THE_LEASE_ENDS = auto()
    APPOINTED_BY_OTHERS_THAN_THE_MEMBERS = auto()
    GRANT_OF_ONE_CANDIDATE = auto()
    LONGER_LEASE_THAN_ALL_KNOW_OF = auto()
    RESUMED_BY_ANY_REPLY = auto()


class Rule(NamedTuple):
    """`ANY k (members)` of writer a; k = 0: a alone. With a lease, k is 0, and each of the members
    may be elected without a's WAL once a's lease is surely over (asynchronous)."""

    k: int
    members: tuple[int, ...] = ()
    lease: int = 0


class Register(NamedTuple):
    rules: tuple[Rule, ...]
    electing: bool = False
    term: int = 1


FOREVER = 99
SEALED, SEALED_EARLIER = 0, -1


class State(NamedTuple):
    """`copy` is a's; `sees` is what each member would grant: a term, or nothing once sealed."""

    register: Register
    copy: Register
    sees: tuple[int, ...]
    asked: tuple[int, ...]  # the age of the answer under way from each, and from the DCS; -1: none
    proved: tuple[int, ...]  # the age of the newest question to each that was answered well
    left: int  # ticks that the guard lets PostgreSQL run; 0: suspended; FOREVER: no deadline
    up: bool = True
    asleep: bool = False
    opened: int = -1  # the age of the successor's opening
    changes: int = 0
    sealed_for: tuple[int, ...] = ()  # ticks since each member sealed
    lossy: bool = False  # the successor was elected without a's log


Step = tuple[str, State]


class Lease:
    """The protocol within bounds: sync sets out of `rules`, the first one to begin with; `dcs`: it
    answers when it is read; `suspends`: the machine of a may be."""

    def __init__(
        self,
        bug: Bug = Bug.NONE,
        *,
        rules: tuple[Rule, ...],
        changes: int = 0,
        lease: int = 2,
        suspends: bool = False,
        dcs: bool = True,
    ) -> None:
        self.bug = bug
        self.rules = rules
        self.lease = lease
        self.suspends = suspends
        self.dcs = dcs
        self.longest_wait = max(r.lease for r in rules)
        """The longest time for which an election waits after a seal."""
        self.old = max(lease, self.longest_wait)
        n = 1 + max(m for r in rules for m in r.members)
        register = Register(rules[:1])
        left = rules[0].lease or (lease if rules[0].k else FOREVER)
        self.initial = State(
            register,
            register,
            (1,) * n,
            (-1,) * (n + 1),
            (0,) * (n + 1),
            left,
            changes=changes,
            sealed_for=(0,) * n,
        )

    def broken(self, s: State) -> str | None:
        runs = s.up and not s.asleep and (s.left or self.bug is Bug.DEADLINE_NOT_TOLD)
        if runs and s.lossy:
            return "acknowledges commits that the new primary lacks"
        if runs and s.opened >= self.lease:
            return f"serves reads {s.opened} ticks after a new primary serves"
        return None

    def actions(self, s: State) -> Iterator[Step]:
        if not s.up:
            return
        yield "time goes on", self.later(s)
        yield from self.elects(s)
        if s.asleep:
            yield "a wakes up", self.awakes(s)
        else:
            if self.suspends:
                yield "a is suspended", s._replace(asleep=True)
            yield from self.proves(s)
            yield from self.changes_rule(s)

    # -- time --------------------------------------------------------------------------------

    def later(self, s: State) -> State:
        if s.opened >= 0:
            s = s._replace(opened=min(s.opened + 1, self.old))
        if s.asleep and self.bug is Bug.CLOCK_STOPS_IN_SUSPEND:
            return s
        proved = tuple(min(age + 1, self.old) for age in s.proved)
        asked = tuple(
            self.under_way(min(age + 1, self.old), proved[m]) if age >= 0 else -1
            for m, age in enumerate(s.asked)
        )
        left = s.left if s.left == FOREVER else max(0, s.left - 1)
        sealed_for = tuple(
            min(age + 1, self.longest_wait) if s.sees[m] == SEALED else 0
            for m, age in enumerate(s.sealed_for)
        )
        return s._replace(asked=asked, proved=proved, left=left, sealed_for=sealed_for)

    def under_way(self, asked: int, proved: int) -> int:
        """Return the age of a request, or -1 if its reply would change nothing."""
        return asked if asked < proved or self.bug is Bug.COUNTED_FROM_THE_REPLY else -1

    def stopped(self, s: State) -> State:
        return s._replace(
            up=False, left=0, asked=(-1,) * len(s.asked), proved=(self.old,) * len(s.proved)
        )

    def awakes(self, s: State) -> State:
        s = s._replace(asleep=False)
        if self.bug is Bug.COUNTED_FROM_WAKING_UP and s.left != FOREVER:
            return s._replace(left=self.lease)
        return s

    # -- the others --------------------------------------------------------------------------

    def elects(self, s: State) -> Iterator[Step]:
        """Seal, and elect once the sealed members satisfy every listed sync set without a."""
        r = s.register
        if not r.electing and r.term == 1:
            yield "an election begins", s._replace(register=r._replace(electing=True))
        for m, sees in enumerate(s.sees):
            if r.electing and sees in (1, SEALED_EARLIER):
                sealed_for = put(s.sealed_for, m, 0)
                sealed = s._replace(sees=put(s.sees, m, SEALED), sealed_for=sealed_for)
                yield f"{name(m)} seals", sealed
            if not r.electing and sees == SEALED_EARLIER:
                yield f"{name(m)} sees the register", s._replace(sees=put(s.sees, m, 1))
            if r.term == 2 and sees != 2:
                yield f"{name(m)} sees term 2", s._replace(sees=put(s.sees, m, 2))
        sealed = {m for m, sees in enumerate(s.sees) if sees == SEALED}
        lacking = [x for x in r.rules if len(sealed & {*x.members}) < len(x.members) - x.k + 1]
        if r.electing and all(x.lease for x in lacking) and self.is_over(s, lacking):
            after = r._replace(term=2, electing=False)
            yield (
                "a new primary is elected and serves",
                s._replace(register=after, opened=0, lossy=bool(lacking)),
            )

    def is_over(self, s: State, lacking: list[Rule]) -> bool:
        """Whether a member of each of these sync sets sealed so long ago that a's lease is over."""
        lease = max((rule.lease for rule in lacking), default=0)
        if self.bug is Bug.APPOINTED_BEFORE_THE_LEASE_ENDS:
            lease -= 1
        sealed = {m for m, age in enumerate(s.sealed_for) if s.sees[m] == SEALED and age >= lease}
        if self.bug is Bug.APPOINTED_BY_OTHERS_THAN_THE_MEMBERS:
            return bool(sealed)
        return all(sealed & {*rule.members} for rule in lacking)

    # -- the lease ---------------------------------------------------------------------------

    def proves(self, s: State) -> Iterator[Step]:
        """Request, get the reply, count the lease from the request, and send the deadline to the
        guard."""
        for m, asked in enumerate(s.asked):
            who = "the DCS" if m == len(s.sees) else name(m)
            if (age := self.under_way(0, s.proved[m])) != asked and self.answers(s, m):
                yield f"a asks {who}", s._replace(asked=put(s.asked, m, age))
            if asked >= 0:
                age = 0 if self.bug is Bug.COUNTED_FROM_THE_REPLY else asked
                proved = put(s.proved, m, min(s.proved[m], age))
                yield f"a hears {who}", s._replace(proved=proved, asked=put(s.asked, m, -1))
        if (left := self.authority(s)) != s.left and (left > s.left or s.left == FOREVER):
            yield "a tells its guard", s._replace(left=left)
        if not s.left and s.register.term == 1 and self.bug is Bug.RESUMED_BY_ANY_REPLY:
            yield "a resumes, since no other primary is known", s._replace(left=self.lease)
        if s.register != s.copy:
            if s.register.term == 2:
                yield "a sees that it was superseded", self.stopped(s)
            elif not s.register.electing:
                yield "a sees the register", s._replace(copy=s.register)
            else:
                after = s.register._replace(electing=False)
                sees = tuple(SEALED_EARLIER if m == SEALED else m for m in s.sees)
                yield "a cancels an election", s._replace(register=after, copy=after, sees=sees)

    def answers(self, s: State, m: int) -> bool:
        """Whether a counts an answer that is given now."""
        if m == len(s.sees):
            shown = s.register
            if self.bug is Bug.READ_OF_AN_ELECTION:
                shown = shown._replace(electing=False)
            linearizable = self.bug is not Bug.READ_OF_A_FOLLOWER
            return self.dcs and (shown == s.copy or not linearizable)
        if s.sees[m] in (SEALED, SEALED_EARLIER):
            return self.bug is Bug.GRANT_BY_A_SEALED_MEMBER
        return s.sees[m] == 1 or self.bug is Bug.GRANT_OF_ANY_TERM

    def authority(self, s: State) -> int:
        """Ticks that are left: of a read, or of grants of k members of the sync set in force (the
        older ones may be listed no more: the reply may have been lost)."""
        rules = s.copy.rules[-1:]
        if rules[0].k == 0 and not rules[0].lease:
            return FOREVER
        if self.bug is Bug.GRANTS_UNDER_ANY_LISTED_RULE:
            rules = s.copy.rules
        ages = [s.proved[-1], *(self.granted(s, rule) for rule in rules if rule.members)]
        return max(0, self.lasts(s) - min(ages))

    def lasts(self, s: State) -> int:
        """Return the ticks for which a reply counts. All listed sync sets apply, since any may be
        gone."""
        leases = [rule.lease for rule in s.copy.rules if rule.lease]
        if self.bug is Bug.LONGER_LEASE_THAN_ALL_KNOW_OF:
            return max([self.lease, *(rule.lease for rule in self.rules)])
        return min(leases, default=self.lease)

    def granted(self, s: State, rule: Rule) -> int:
        """The age of the newest grants that suffice: of k members, or of all that may be elected
        alone."""
        ages = sorted(s.proved[m] for m in rule.members)
        if rule.lease:
            return ages[0 if self.bug is Bug.GRANT_OF_ONE_CANDIDATE else -1]
        return ages[0 if self.bug is Bug.NEWEST_OF_K_GRANTS else rule.k - 1]

    # -- rules -------------------------------------------------------------------------------

    def changes_rule(self, s: State) -> Iterator[Step]:
        """Append a sync set, or drop the older ones; a may get no reply."""
        r = s.copy
        if s.register != r or r.electing:
            return
        steps = list[tuple[str, Register, State]]()
        if s.changes:
            spent = s._replace(changes=s.changes - 1)
            for rule in self.rules:
                if rule not in r.rules:
                    steps.append((f"appends {show(rule)}", Register((*r.rules, rule)), spent))
        last = r.rules[-1]
        limit = last.lease or (FOREVER - 1 if last.k else FOREVER)
        told = s.left <= limit or self.bug is Bug.DROP_BEFORE_THE_GUARD_IS_TOLD
        if len(r.rules) > 1 and told:
            steps.append(("drops the older sync sets", Register(r.rules[-1:]), s))
        for label, new, after in steps:
            yield label, after._replace(register=new, copy=new)
            yield f"{label} (no reply)", after._replace(register=new)


def put(values: tuple[Any, ...], i: int, value: Any) -> tuple[Any, ...]:
    return (*values[:i], value, *values[i + 1 :])


def name(member: int) -> str:
    return "bcd"[member]


def show(rule: Rule) -> str:
    if rule.lease:
        return f"'' for {rule.lease} ticks ({', '.join(map(name, rule.members))})"
    return f"ANY {rule.k} ({', '.join(map(name, rule.members))})" if rule.k else "''"
