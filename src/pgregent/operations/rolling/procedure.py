"""Gives each member its turn, and stops at the first one that does not come back."""

import asyncio
from collections.abc import Callable, Collection, Sequence
from dataclasses import dataclass, replace

from pgregent.common.client.statuses import Statuses
from pgregent.common.ports.time_limits import time_limit
from pgregent.common.utilities.attempts import attempts
from pgregent.core.errors import Refused, Unavailable
from pgregent.core.reasons import code_of
from pgregent.member.health.obstacles import Policy
from pgregent.operations.client.follow import IdleClock, require_commits
from pgregent.operations.client.output import Steps, warn
from pgregent.operations.client.target import Target, poll_agents, poll_agents_or_fail
from pgregent.operations.doctor.examine import ask_for_probes
from pgregent.operations.rolling import readiness
from pgregent.operations.rolling.obstacles import (
    UPDATE,
    find_obstacles,
    refuse_obstacles,
    upstreams_of,
)

RETURN_S = 60.0
CATCH_UP_S = 600.0
"""Seconds for a member to stream again, and to catch up. Work such as the replay of its own WAL
does not count."""
_POLL_S = 0.1


@dataclass(frozen=True, slots=True, kw_only=True)
class RollingChange:
    """What is done to each member."""

    name: str
    """A noun for messages, such as "restart"."""
    apply: Callable[[Target, str, Statuses], bool]
    """Stops the member, and returns once it has been started again. It returns False if it has only
    prepared that, as by a switchover; the member then gets another turn."""
    how_to_continue: Callable[[Sequence[str]], str]
    """Says what to do for the members that are left."""
    has_new_programs: bool = False
    switches_over: bool = False
    """True if the leader hands over to a standby instead of keeping its role."""
    asks_for_probes: bool = True
    policy: Policy = UPDATE
    accepted: Collection[str] = ()
    """The kinds of obstacles that the operator overrides."""
    is_for_chosen_member: bool = False
    """True if the operator has chosen a single member, which stops whatever the others do."""


def roll(find_target: Callable[[], Target], change: RollingChange, *rounds: Sequence[str]) -> None:
    """Apply the change to the members of each round in their order, but to the leader last.
    `find_target` returns the agents' present addresses. Raises Refused if no member was stopped,
    and Unavailable."""
    procedure = _Procedure(find_target, change, rounds)
    try:
        procedure.run()
    except (Refused, Unavailable) as error:
        if isinstance(error, Refused) and not procedure.has_begun:
            raise
        raise Unavailable(change.name, f"{error}; {procedure.progress()}", error.code) from None


class _Procedure:
    def __init__(
        self,
        find_target: Callable[[], Target],
        change: RollingChange,
        rounds: Sequence[Sequence[str]],
    ) -> None:
        self._find_target = find_target
        self._change = change
        self._rounds = [list(names) for names in rounds]
        self._done: list[str] = []
        self.has_begun = False
        self._first = first = poll_agents_or_fail(find_target())
        self._usual_size = len(readiness.sync_set(first.judged))
        self._duties = {
            name: readiness.duty_of(status, self._usual_size)
            for name, status in first.by_node.items()
            if status is not None and status.state == "running"
        }
        """Nobody waits for a member that was down, unless it has had a turn."""

    @property
    def _left(self) -> list[str]:
        return [name for names in self._rounds for name in names]

    def progress(self) -> str:
        done = f"done: {', '.join(self._done) or 'no member'}"
        if not (left := list(dict.fromkeys(self._left))):
            return f"{done}; see `pgregent why`, and PostgreSQL's log (docs/monitoring.md#logs)"
        return f"{done}; left: {', '.join(left)}; {self._change.how_to_continue(left)}"

    def run(self) -> None:
        self._require_no_obstacle()
        for names in self._rounds:
            while names:
                self._take_turn(names)
        self._check_result()

    def _require_no_obstacle(self) -> None:
        """Each agent checks its own restart again, but only this keeps the first member from
        stopping if the last one would refuse."""
        change = self._change
        target = self._find_target()
        if not (change.asks_for_probes and target.has_secret):
            return
        upstreams = upstreams_of(self._first.by_node)
        Steps().show("checking that the members would come back")
        agents = {name: target.agents[name] for name in upstreams}
        probes = asyncio.run(ask_for_probes(agents, target.key(), target.tls))
        for name, found in probes.items():
            for one in found.unchecked:
                warn(f"warning: {name}: could not check {one.what}: {one.why}")
        obstacles = find_obstacles(
            probes,
            upstreams,
            self._left,
            has_new_programs=change.has_new_programs,
            switches_over=change.switches_over and _leader(self._first) in self._left,
        )
        refuse_obstacles(obstacles, change.name, change.policy, change.accepted)

    def _take_turn(self, names: list[str]) -> None:
        def next_member(statuses: Statuses) -> str:
            """Choose a broken standby first, which has nothing to lose, and the leader last."""
            standbys = [name for name in names if name != _leader(statuses)]
            broken = [name for name in standbys if readiness.is_broken(statuses.by_node.get(name))]
            return (broken or standbys or names)[0]

        def relied_on(statuses: Statuses) -> Collection[str]:
            if self._change.is_for_chosen_member:
                return ()
            name = next_member(statuses)
            has_job = readiness.works(statuses.by_node.get(name))
            return (self._duties.keys() if has_job else set(self._done)) - {name}

        target, statuses = self._wait_for(relied_on, is_relied_on=True)
        name = next_member(statuses)
        duty = readiness.duty_of(statuses.by_node.get(name), self._usual_size)
        if self._change.apply(target, name, statuses):
            names.remove(name)
            self._done += [] if name in self._done else [name]
        self.has_begun = True
        end = readiness.wal_end(poll_agents(self._find_target()).members)
        has_streamed = duty.has_streamed or self._duties.get(name, duty).has_streamed
        self._duties[name] = replace(duty, has_streamed=has_streamed, catch_up_to=end)

    def _check_result(self) -> None:
        leader = _leader(self._first)
        affected = self._duties.keys() if leader in self._done else self._done

        def awaited(statuses: Statuses) -> set[str]:
            """Return the agents that must answer. The leader's turn silences no other one."""
            return set(affected).difference(statuses.unreachable).union(self._done)

        target, statuses = self._wait_for(awaited, is_relied_on=False)
        if leader in self._done:
            require_commits(target, "the members run again")
        for name in affected:
            if (status := statuses.by_node.get(name)) is None:
                warn(f"warning: the agent of {name} has stopped answering; see `pgregent list`")
            elif self._duties[name].has_streamed and not readiness.works(status):
                warn(
                    f"warning: {name} does not stream yet; a standby first replays the WAL that it "
                    "has, which includes any recovery_min_apply_delay; see `pgregent list`"
                )
        if not self._change.switches_over and _leader(statuses) not in ("", leader):
            warn(f"warning: {_leader(statuses)} has taken over meanwhile; see `pgregent history`")

    def _wait_for(
        self, members: Callable[[Statuses], Collection[str]], *, is_relied_on: bool
    ) -> tuple[Target, Statuses]:
        """Wait until the members are back, and return the statuses that show it."""
        steps = Steps()
        problems: dict[str, str] = {}
        clock = IdleClock(lambda status: status.name in problems)
        for _ in attempts(every=_POLL_S):
            target = self._find_target()
            statuses = poll_agents(target)
            problems.clear()
            for name in sorted(members(statuses)):
                status = statuses.by_node.get(name)
                duty = self._duties[name]
                if why := readiness.why_not_back(name, status, duty, is_relied_on=is_relied_on):
                    problems[name] = why
            if not problems:
                return target, statuses
            codes = [code_of(why) for why in problems.values()]
            limit = CATCH_UP_S if set(codes) == {readiness.CATCHING_UP} else RETURN_S
            if clock.advance(statuses) >= time_limit(limit):
                break
            if steps.seconds > time_limit(1.0):
                steps.show(f"waiting: {'; '.join(problems.values())}")
        why = "; ".join(problems.values())
        code = code_of(next(iter(problems.values())))
        if not self.has_begun:
            why += f"; the {self._change.name} has not begun, because it relies on that member"
        raise Refused(why, code)


def _leader(statuses: Statuses) -> str:
    return statuses.leader or ""
