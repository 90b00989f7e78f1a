"""Runs the real core in virtual time, as agent/loop.py and agent/execute.py do in production."""

import math
from collections import deque
from collections.abc import Callable
from typing import TYPE_CHECKING, Any

from pgregent.core.effects import (
    AdmitClients,
    Announce,
    ApplySyncSet,
    Barrier,
    BeginRepair,
    CatchUp,
    Checkpoint,
    Clone,
    CompleteWal,
    Deadline,
    Detach,
    Effect,
    EndIdleReaders,
    EndWalsender,
    Exit,
    FindLosses,
    Follow,
    Initdb,
    InstallUpgrade,
    KillScript,
    PostgresEffect,
    PrepareClone,
    PrepareRewind,
    Probe,
    Promote,
    Publish,
    PutMember,
    ReadWalEnd,
    RemoveMember,
    RepairWal,
    RevertUpgrade,
    Rewind,
    RunScript,
    Seal,
    SetAside,
    Slots,
    Start,
    Stop,
    Suspend,
    UpgradeEffect,
    WriteRegister,
)
from pgregent.core.errors import Refused, Unavailable
from pgregent.core.events import (
    CasAnswer,
    Created,
    DcsFailed,
    DeadlineConfirmed,
    Done,
    Event,
    Failed,
    MemberPut,
    Observed,
    PeerClosed,
    PeerHeard,
    PostgresExited,
    Probed,
    RegisterChanged,
    RegisterRead,
    Rewound,
    ScriptEnded,
    SuspendConfirmed,
    SuspensionChanged,
    Tick,
    UpgradeEnded,
)
from pgregent.core.failover.suspicion import wants_probe
from pgregent.core.heartbeats.heartbeat import serving
from pgregent.core.intervals import awaits_poll, poll_interval, read_interval
from pgregent.core.pace import next_tick
from pgregent.core.reasons import Reason
from pgregent.core.replication.upstream import REMOTE
from pgregent.core.state import State
from pgregent.core.step import step
from pgregent.core.synchronous.sync_sets import placeholder_names, synchronous_standby_names
from pgregent.core.timing import HEARTBEAT, READ_EVERY
from pgregent.core.types.record import Record
from pgregent.core.types.register import Incarnation, Register
from tests.rigs.sim.assertions import broken_rules
from tests.rigs.sim.fake_upgrade import Upgrader
from tests.rigs.sim.world import Proc, Task, Work

if TYPE_CHECKING:
    from tests.rigs.sim.node import Node

TICK = 0.05
SILENT_AFTER = 0.25


class SimAgent:
    """Simulates one agent process, which passes events to the core and carries out its effects."""

    def __init__(self, node: Node) -> None:
        self.node, self.world = node, node.world
        self.proc = Proc(f"{node.name} agent")
        now = node.clock()
        self.state = State.at_start(node.settings, node.store, now, node.wall())
        self.port = node.cluster_.port_class(node)
        self.upgrader = Upgrader(node)
        self._upgrade_step: Task | None = None
        self._events: deque[Event] = deque()
        self._pg: Task | None = None
        self._statements: dict[type, Task] = {}
        self._copy: Task | None = None
        self._script: Task | None = None
        self._put: Task | None = None
        self._to_put: PutMember | None = None
        self._published: Record | None = None
        self._watched_register: Register | None = None
        self._reading = False
        self._read_again = False
        self._read_timer = self._look_timer = 0
        self._look_at = 0.0
        self._tick()
        self._read()
        self._look(0)
        node.cluster_.dcs.watchers[node.name] = self._watched

    # --- events --------------------------------------------------------------------------------

    def post(self, event: Event) -> None:
        self._events.append(event)
        self.world.call(self.world.random.random() * 0.0005, self.proc, self._handle)

    def _handle(self) -> None:
        event = self._events.popleft()
        node, following = self.node, self._events[0] if self._events else None
        before = self.state.durable
        node.checker.told(event)
        try:
            effects = step(self.state, event, node.clock(), node.wall(), following)
        except Exception as error:
            node.checker.broken(f"{node.name}: the core raised {error!r}")
            return
        for rule in broken_rules(before, self.state, effects):
            node.checker.broken(f"A1: {node.name} breaks a rule of the core: {rule}")
        if self.state.durable is not node.store:
            if self._crashes():
                return
            if node.slow_disk:
                self._persist_slowly(effects, event)
                return
            self.persist()
            if effects and self._crashes():
                return
        self._go_on(effects, event)

    def persist(self) -> None:
        """Save the core's durable state on the node's disk."""
        self.node.store = self.state.durable

    def _persist_slowly(self, effects: list[Effect], event: Event) -> None:
        """Save the durable state on a slow disk, and then carry out the effects. The agent does
        nothing else while it waits."""
        self.proc.frozen += 1

        def synced() -> None:
            if self.proc.alive:
                self.world.hit("slow disk")
                self.persist()
                self.world.thaw(self.proc)
                self._go_on(effects, event)

        def look() -> None:
            # Frozen as a whole meanwhile: then it goes on when it is thawed.
            if self.proc.frozen > 1 and self.proc.alive:
                self.world.call(0.05, None, look)
            else:
                synced()

        self.world.call(self.world.between(0.01, 3.0), None, look)

    def _go_on(self, effects: list[Effect], event: Event) -> None:
        before = self._published
        self.node.checker.stepped(self.node, self.state)
        # A real agent that exits still sends this step's heartbeat before it disconnects.
        for effect in sorted(effects, key=lambda one: isinstance(one, Exit)):
            self._perform(effect)
        self._published = self.state.heartbeats.published
        if isinstance(event, PeerHeard):
            has_answered = self._published is not before and not self._beats_slowly()
            register = self.state.register
            is_primarys = register is not None and event.record.incarnation == register.primary
            if has_answered or (is_primarys and awaits_poll(self.state)):
                self._look_soon()

    def _beats_slowly(self) -> bool:
        last = self.state.heartbeats.published
        return last is not None and last.interval > HEARTBEAT

    def _crashes(self) -> bool:
        """Crash the agent at random between a decision, its fsync and its effects. Return whether
        it has crashed."""
        if self.world.chance(self.world.rates.crash_in_step):
            self.world.hit("an agent crashes between a decision and its disk")
            self.node.kill_agent()
            self.world.call(self.world.between(0.1, 4.0), None, self.node.start_agent)
            return True
        return False

    def server_exited(self, why: str) -> None:
        """Handle the guard's report that PostgreSQL has exited."""
        self.port.gone()
        if not self.port.stopping:
            self.post(PostgresExited(why))
        if self.port.knows_suspension:
            self.port.knows_suspension = False
            self.post(SuspensionChanged(False))

    def peer_closed(self, name: str, has_evidence: bool) -> None:
        self.post(PeerClosed(name, has_evidence))
        self._look_soon()

    def thawed(self) -> None:
        """Close some peer channels at random, as peers do while an agent is frozen."""
        for name in self.node.cluster:
            if name != self.node.name and self.world.random.random() < 0.3:
                self.peer_closed(name, True)

    # --- effects -------------------------------------------------------------------------------

    def _perform(self, effect: Effect) -> None:
        match effect:
            case WriteRegister():
                asked_at = self.node.clock()
                work = self.node.cluster_.dcs.cas(self.node.name, effect)
                self._spawn(work, lambda r, e: self._cas_answered(effect, asked_at, r, e))
            case Barrier() | Checkpoint():
                self._replace_statement(effect)
            case PrepareClone():
                if self._copy is not None:
                    self._copy.cancel()
                self._copy = self._spawn(
                    self._run_copy(effect), lambda r, e: self._copied(effect, e)
                )
            case Slots(members=members, downstreams=fed):
                self._spawn(self.port.keep_slots(members, fed), lambda r, e: None)
            case EndWalsender(member=member, pid=pid, flush_lsn=lsn):
                self._spawn(self.port.end_walsender(member, pid, lsn), lambda r, e: None)
            case EndIdleReaders(begun_before=begun_before):
                self._spawn(self.port.end_idle_readers(begun_before), lambda r, e: None)
            case FindLosses():
                self._spawn(self.port.find_losses(effect), lambda r, e: self.post(r))
            case Probe(name):
                self._spawn(self._probe(name), lambda r, e: self.post(r))
                if self.state.postgres.streaming:
                    self._look_soon()
            case Deadline(at=at, grace=grace):
                number = self.node.starts
                asked_at = self.node.clock()
                self._spawn(
                    self.port.set_deadline(number, at, grace),
                    lambda r, e: (
                        None if e else self.post(DeadlineConfirmed(at=at, asked_at=asked_at))
                    ),
                )
            case Suspend(at):
                self._spawn(
                    self.port.suspend_at(self.node.starts, at),
                    lambda r, e: None if e else self.post(SuspendConfirmed(effect)),
                )
            case _ if isinstance(effect, PostgresEffect):
                self._postgres(effect)
            case _:
                self._tell(effect)

    def _tell(self, effect: Effect) -> None:
        match effect:
            case Publish(record, skipped):
                self.node.checker.published(self.node, self.state, record)
                self.node.cluster_.channel.publish(record, skipped)
            case PutMember(_, if_absent):
                self._to_put = self._to_put if if_absent and self._to_put else effect
                if self._put is None or self._put.cancelled:
                    self._put = self._spawn(self._put_newest(), lambda r, e: None)
            case RunScript() | KillScript():
                self._replace_script(effect)
            case RemoveMember(name):
                self._spawn(self.node.cluster_.dcs.remove(self.node.name, name), lambda r, e: None)
            case Announce(event=event, why=why, term=term):
                self.node.say(f"[{event}] {why} (term {term})")
                self.node.checker.announced(self.node, effect)
            case Exit():
                self.node.quit()
            case Detach():
                self.node.replace_agent()
            case _:
                assert isinstance(effect, UpgradeEffect)
                self._upgrade(effect)

    def _replace_statement(self, effect: Barrier | Checkpoint) -> None:
        if (running := self._statements.get(type(effect))) is not None:
            running.cancel()
        if isinstance(effect, Barrier):
            work = self.port.barrier(synchronous_standby_names(effect.sync_set))
        else:
            work = self.port.checkpoint()
        fails = self.world.rates.effect_fails
        self._statements[type(effect)] = Task(
            self.world, self.proc, work, lambda r, e: self._answered(effect, r, e), fails
        )

    def _replace_script(self, effect: RunScript | KillScript) -> None:
        if self._script is not None:
            self._script.cancel()
        if isinstance(effect, RunScript):
            self._script = self._spawn(self._run_script(effect), lambda r, e: self.post(r))

    def _run_script(self, effect: RunScript) -> Work:
        """Run a simulated script, whose command consists of its duration and its exit code."""
        seconds, code = effect.command
        yield float(seconds)
        self.node.say(f"{effect.name} exits with code {code}")
        return ScriptEnded(effect, "" if code == "0" else f"exit code {code}")

    def _upgrade(self, effect: UpgradeEffect) -> None:
        def ended(result: Any, error: Exception | None) -> None:
            if error is not None:
                self.world.hit("an effect fails")
            observes = isinstance(effect, InstallUpgrade | RevertUpgrade)
            looked = self.port.look() if observes else None
            self.post(UpgradeEnded(effect, str(error or ""), result, looked))

        if self._upgrade_step is not None:
            self._upgrade_step.cancel()
        self.node.say(f"begins {type(effect).__name__}")
        work, fails = self.upgrader.carry_out(effect), self.world.rates.effect_fails
        self._upgrade_step = Task(self.world, self.proc, work, ended, fails)

    def _run_copy(self, effect: PrepareClone) -> Work:
        source, of = effect.source, effect.donor or effect.source
        yield from self.port.prepare_clone(self._upstream(source), self._upstream(of), effect.term)

    def _copied(self, effect: PrepareClone, error: Exception | None) -> None:
        self.post(Done(effect) if error is None else Failed(effect, str(error)))

    def _put_newest(self) -> Work:
        while (effect := self._to_put) is not None:
            self._to_put, dcs = None, self.node.cluster_.dcs
            failure = yield from dcs.put(self.node.name, effect.record, effect.if_absent)
            self.post(MemberPut(failure))

    def _spawn(self, work: Work, done: Callable[[Any, Exception | None], None]) -> Task:
        return Task(self.world, self.proc, work, done)

    def _postgres(self, effect: PostgresEffect) -> None:
        if self._pg is not None:
            self._pg.cancel()
        fails = 0.0 if isinstance(effect, Stop) else self.world.rates.effect_fails
        work = self._carry_out(effect)
        self._pg = Task(
            self.world, self.proc, work, lambda r, e: self._answered(effect, r, e), fails
        )

    def _answered(
        self, effect: PostgresEffect | Barrier | Checkpoint, result: Any, error: Exception | None
    ) -> None:
        lost = self.world.chance(self.world.rates.answer_lost)
        if error is not None or lost:
            self.world.hit("an answer is lost" if error is None else "an effect fails")
            looked = None if isinstance(effect, Barrier | Checkpoint) else self.port.look()
            code = error.code if isinstance(error, Refused) else ""
            self.post(Failed(effect, Reason(code, str(error or "the answer was lost")), looked))
        else:
            told = isinstance(
                effect,
                Barrier
                | Seal
                | CatchUp
                | CompleteWal
                | Follow
                | Promote
                | ApplySyncSet
                | Checkpoint,
            )
            self.post(Done(effect, result, None if told else self.port.look()))

    def _cas_answered(
        self, effect: WriteRegister, asked_at: float, stored: bool | None, error: Exception | None
    ) -> None:
        if error is not None:
            self.post(CasAnswer(effect, False, str(error)))
            return
        if not stored:
            self._read()
        self.post(CasAnswer(effect, stored, "", asked_at))

    def _carry_out(self, effect: PostgresEffect) -> Work:
        port, label = self.port, self.state.me.label
        match effect:
            case Start(_, rule, upstream, deadline, called):
                names = placeholder_names() if rule is None else synchronous_standby_names(rule)
                source = self._upstream(upstream) if upstream is not None else None
                yield from port.start(called or label, names, source, rule is None, deadline)
            case AdmitClients():
                yield from port.admit()
            case Stop(immediate=immediate):
                yield from port.stop(immediate)
            case Follow(upstream, _, called):
                yield from port.follow(
                    called or label, placeholder_names(), self._upstream(upstream)
                )
            case Seal() | CatchUp() | ReadWalEnd() | CompleteWal():
                return (yield from self._vote(effect))
            case RepairWal(source, start, until):
                yield from port.repair_wal(self._upstream(source), start, until)
            case Promote(term=term, standbys=standbys):
                return (yield from port.promote(term, placeholder_names(), standbys))
            case ApplySyncSet(sync_set=rule, checkpoint=checkpoint, all_walsenders=every):
                yield from port.apply_names(synchronous_standby_names(rule), checkpoint, every)
            case _:
                return (yield from self._replace_data(effect))
        return None

    def _replace_data(self, effect: PostgresEffect) -> Work:
        port = self.port
        match effect:
            case Initdb():
                return Created((yield from port.initdb()))
            case PrepareRewind(source=source):
                yield from port.prepare_rewind(self._upstream(source))
            case Rewind(source=source):
                return Rewound((yield from port.rewind(self._upstream(source))))
            case BeginRepair(source=source, may_be_only_copy=is_only):
                yield from port.begin_repair(self._upstream(source), may_be_only_copy=is_only)
            case Clone(source=source, term=term, donor=of):
                yield from port.clone(self._upstream(source), self._upstream(of or source), term)
            case SetAside(restore=restore, install=install):
                if self._copy is not None:
                    self._copy.cancel()
                yield from port.set_aside(restore.term if install else 0)
        return None

    def _vote(self, effect: Seal | CatchUp | ReadWalEnd | CompleteWal) -> Work:
        port, names = self.port, placeholder_names()
        match effect:
            case Seal(round_):
                return (yield from port.seal(round_, names))
            case CatchUp(round=round_, source=source, until=until):
                return (yield from port.catch_up(round_, names, self._upstream(source), until))
            case ReadWalEnd(round_):
                return (yield from port.read_wal_end(round_))
            case CompleteWal(round=round_, source=source, until=until):
                return (yield from port.complete_wal(round_, names, self._upstream(source), until))

    def _upstream(self, member: Incarnation) -> str:
        if member == REMOTE:
            if not self.state.settings.is_standby_cluster:
                raise Unavailable("postgres", "no other cluster is configured")
            return member.name
        peer = self.state.peers.get(member.name)
        if peer is None or peer.record is None:
            raise Unavailable("peer", f"the address of {member.name} is not known yet")
        return member.name

    def _probe(self, name: str) -> Work:
        asked_at = self.node.clock()
        yield self.world.between(0.0005, 0.01)
        server = self.node.cluster[name].server
        reachable = self.world.net.both("sql", self.node.name, name)
        silent = not reachable or (server is not None and (server.proc.frozen or server.hung))
        throttled = self.world.now >= self.node.cluster[name].throttled_since
        if silent or throttled or self.node.cluster[name].silent:
            yield 0.2
            return Probed(name=name, answered=False, refused=False, asked_at=asked_at)
        answers = server is not None and server.answers
        answers = answers and self.world.net.open("probes", self.node.name, name)
        return Probed(name=name, answered=answers, refused=not answers, asked_at=asked_at)

    # --- loops ---------------------------------------------------------------------------------

    def _tick(self) -> None:
        left = next_tick(self.state) - self.node.clock() if self._beats_slowly() else 0.0
        if left > 0.001:
            self.world.call(min(left, HEARTBEAT) / self.node.clock_rate, self.proc, self._tick)
            return
        self.post(Tick())
        # Never more often than a real agent, whose ticks are finer during a failover.
        is_crowded = self.state.crowding > 1 and not self.state.is_primary
        every = HEARTBEAT if self.state.agent.settled or is_crowded else TICK
        self.world.call(every / self.node.clock_rate, self.proc, self._tick)

    def _watched(self) -> None:
        """Handle the DCS's notification of a change. Only some notifications carry the new
        register, because among the real stores only etcd sends the value."""
        if not self.proc.alive:
            return
        dcs, delay = self.node.cluster_.dcs, self.world.between(0.0005, 0.05)
        register = dcs.register if self.node.name not in dcs.misled else None
        is_new = register is not None and register is not self._watched_register
        self._watched_register = register
        if is_new and self.world.random.random() < 0.5:
            self.world.call(delay, self.proc, self._deliver_watched, register)
            delay += self._hesitation()
        self.world.call(delay, self.proc, self._read)

    def _deliver_watched(self, register: Register) -> None:
        if self.world.net.open("dcs", "dcs", self.node.name):
            self.post(RegisterChanged(register))

    def _read(self) -> None:
        if self._reading:
            self._read_again = True
            return
        self._reading, self._read_again = True, False
        asked_at = self.node.clock()
        work = self.node.cluster_.dcs.read(self.node.name)
        self._spawn(work, lambda r, e: self._read_answered(asked_at, r, e))

    def _read_answered(self, asked_at: float, found: Any, error: Exception | None) -> None:
        self._reading = False
        self._read_timer += 1
        if error is not None:
            self.post(DcsFailed(str(error)))
            self.world.call(0.2, self.proc, self._read)
            return
        self.post(RegisterRead(found[0], asked_at, found[1]))
        if self._read_again:
            self._read()
        else:
            wait = min(READ_EVERY, read_interval(self.state))
            self.world.call(wait, self.proc, self._read_due, self._read_timer, asked_at)

    def _read_due(self, timer: int, asked_at: float) -> None:
        if (rest := asked_at + read_interval(self.state) - self.node.clock()) > 0:
            self.world.call(rest, self.proc, self._read_due, timer, -math.inf)
        elif timer == self._read_timer:
            self._read()

    def _look_soon(self) -> None:
        self._look_timer += 1
        # Further reasons to look do not put it off.
        at, soon = self.world.now, 0.01 + self._hesitation()
        self._look_at = min(self._look_at, at + soon) if self._look_at > at else at + soon
        self.world.call(self._look_at - at, self.proc, self._look, self._look_timer)

    def _hesitation(self) -> float:
        """Return the seconds by which one of many standbys delays reading the DCS and polling its
        server. A real standby does so only while it has nothing to replay."""
        waits = (self.state.running or self.state.stopped) and not self.state.is_primary
        return 0.04 * (self.state.crowding - 1) if waits else 0.0

    def _look(self, timer: int) -> None:
        if timer == self._look_timer and self.node.guard is None:
            self._look_timer += 1
            self._spawn(self.port.connect_guard(), lambda r, e: self._look_soon())
        elif timer == self._look_timer:
            count = self.state.process.effects_done
            delay = self.world.between(0.001, 0.01)
            self.world.call(delay, self.proc, self._looked, count, self.port.look())
            self._look_timer += 1
            wait = poll_interval(self.state) if self._settled() else 0.03 + self._hesitation()
            self.world.call(delay + wait, self.proc, self._look, self._look_timer)

    def _looked(self, count: int, postgres: Any) -> None:
        self.post(Observed(postgres, count))

    def _settled(self) -> bool:
        state, register = self.state, self.state.register
        if state.is_primary and register is not None and register.sync_sets:
            heard = (state.peer(m.name).unheard_since for m in register.sync_set.members)
            silent = any(self.node.clock() - at > SILENT_AFTER for at in heard)
            return serving(state) and len(register.sync_sets) == 1 and not silent
        if not state.postgres.streaming or register is None:
            return False
        if state.suspicion is None and wants_probe(state, register):
            return False
        primary = state.peer(register.primary.name).record
        return primary is not None and primary.serving


class Channel:
    """Carries each agent's heartbeats to the other agents and to the gates. They arrive in order,
    unless a fault drops, delays or repeats one."""

    def __init__(self, cluster: Any) -> None:
        self.cluster, self.world = cluster, cluster.world
        self._latest: dict[tuple[str, str], Record] = {}
        self._arrives: dict[tuple[str, str], float] = {}
        self.late_until = 0.0
        """The last delayed heartbeat arrives at this time."""
        self._retrying: set[tuple[str, str]] = set()

    def publish(self, record: Record, skipped: frozenset[str]) -> None:
        source = record.incarnation.name
        for target in (*self.cluster.nodes, *self.cluster.gates):
            if target != source:
                self._latest[source, target] = record
                if target in skipped:
                    continue
                if self.world.chance(self.world.rates.message_lost):
                    self.world.hit("a message is lost")
                    continue
                self._send(source, target, record)
                if self.cluster.strikes("a message comes twice"):
                    self._late(source, target, record)

    def _send(self, source: str, target: str, record: Record) -> None:
        key = source, target
        if self.world.chance(self.world.rates.reordered):
            self.world.hit("a message is overtaken")
            self._late(source, target, record)
            return
        at = max(self._arrives.get(key, 0.0), self.world.now + self.world.between(0.0003, 0.006))
        self._arrives[key] = at
        self.world.call(at - self.world.now, None, self._arrive, source, target, record)

    def _late(self, source: str, target: str, record: Record) -> None:
        delay = self.world.between(0.01, 2.0)
        self.late_until = max(self.late_until, self.world.now + delay)
        self.world.call(delay, None, self._arrive, source, target, record)

    def _arrive(self, source: str, target: str, record: Record) -> None:
        key = source, target
        if not self.world.net.open("peers", source, target):
            if key not in self._retrying:
                self._retrying.add(key)
                self.world.call(0.1, None, self._retry, source, target)
            return
        if target in self.cluster.gates:
            self.cluster.gates[target].heard(record)
            return
        agent = self.cluster.nodes[target].agent
        if agent is not None and self._can_connect(source, target):
            self.world.call(0.0, agent.proc, agent.post, PeerHeard(record))

    def _can_connect(self, one: str, other: str) -> bool:
        """Return whether two agents can connect. No simulated member sets `pgregent.peers`, so each
        needs the other's address, unless both lack the DCS and one introduces itself."""
        knows = self._knows(one, other), self._knows(other, one)
        return all(knows) or (any(knows) and not (self._has_dcs(one) or self._has_dcs(other)))

    def _knows(self, one: str, other: str) -> bool:
        if other in self.cluster.nodes[one].store.api_urls:
            return True
        return self._has_dcs(one) and (other in self.cluster.dcs.members or self._has_dcs(other))

    def _has_dcs(self, name: str) -> bool:
        return not self.cluster.dcs.away and self.world.net.both("dcs", name, "dcs")

    def _retry(self, source: str, target: str) -> None:
        self._retrying.discard((source, target))
        if self.cluster.nodes[source].agent is not None:
            self._arrive(source, target, self._latest[source, target])

    def closed(self, source: str, silently: bool) -> None:
        """Tell the reachable peers that their connection to the agent of `source` has closed. With
        `silently`, they learn nothing."""
        if silently:
            return
        for target, node in self.cluster.nodes.items():
            if target != source and self.world.net.open("peers", source, target) and node.agent:
                at = self._arrives.get((source, target), 0.0)
                delay = max(at - self.world.now, 0.0) + self.world.between(0.0005, 0.005)
                agent = node.agent
                self.world.call(delay, agent.proc, agent.peer_closed, source, True)
