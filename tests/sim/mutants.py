"""Injected bugs: each breaks one requirement of the protocol, and some schedule has to show it."""

import dataclasses
from collections.abc import Callable, Mapping
from typing import Any

import pytest

from pgregent.core import cluster_view, heartbeat, step, synchronous_standbys
from pgregent.core.effects import ApplySyncSet, Follow
from pgregent.core.errors import Unavailable
from pgregent.core.events import Sealed
from pgregent.core.failover import early_votes, election, voting
from pgregent.core.operations import handover
from pgregent.core.primary import during_election, promotion, restart, serving
from pgregent.core.primary import plan as primary
from pgregent.core.requests import request
from pgregent.core.standby import following, replacing_data, starting, when_to_clone
from pgregent.core.standby import plan as standby
from pgregent.core.state import State
from pgregent.core.state.roles import Primary, Standby
from pgregent.core.types.durable import Durable, Stage
from pgregent.core.types.observation import PgState
from pgregent.core.types.record import Record, Vote
from pgregent.core.types.register import Incarnation, Position, Register, SyncSet
from tests.sim import scenes
from tests.sim.agent import SimAgent
from tests.sim.node import Guard, Node
from tests.sim.port import Port
from tests.sim.world import Signal, Work

Patch = pytest.MonkeyPatch


NO_BARRIER_SEED = 98
"""At which the theme "crashes" last found `no_barrier`: a search begins there."""


def one_seal_too_few(patch: Patch) -> None:
    """An election accepts one vote too few."""

    def satisfied_by(self: SyncSet, holders: frozenset[Incarnation]) -> bool:
        have = sum(m in holders for m in self.members)
        return self.writer in holders or have >= max(1, len(self.members) - self.k)

    patch.setattr(SyncSet, "satisfied_by", satisfied_by)


def older_rules_dropped_at_the_appointment(patch: Patch) -> None:
    """The new term's sync set replaces those under which commits were acknowledged."""
    whole = election.with_winner

    def appoint(*args: Any) -> Register:
        register = whole(*args)
        return dataclasses.replace(register, rules=register.rules[-1:])

    patch.setattr(voting, "with_winner", appoint)


def rule_replaced(patch: Patch) -> None:
    """A change of the sync set forgets the one before at once."""
    whole = synchronous_standbys.with_set_appended

    def appended(*args: Any) -> Register:
        register = whole(*args)
        return dataclasses.replace(register, rules=register.rules[-1:])

    patch.setattr(serving, "with_set_appended", appended)


def term_blind(patch: Patch) -> None:
    """The highest LSN wins, whatever its timeline."""

    whole = election._member_with_all_commits

    def flat(vote: Vote) -> Vote:
        return dataclasses.replace(vote, position=Position(1, vote.position.lsn))

    def has_all(
        register: Register, cast: Mapping[Incarnation, Vote], among: frozenset[Incarnation]
    ) -> Incarnation | None:
        return whole(register, {m: flat(v) for m, v in cast.items()}, among)

    patch.setattr(election, "_member_with_all_commits", has_all)


def vote_without_a_seal(patch: Patch) -> None:
    """A member votes, but goes on taking WAL."""

    def seal(self: Port, round_: int, names: str) -> Work:
        yield 0.002
        return Sealed(round_, self.node.disk.position, max(self.node.disk.histories, default=1))

    patch.setattr(Port, "seal", seal)


def vote_before_the_walreceiver_is_gone(patch: Patch) -> None:
    """A member votes as soon as it has asked the walreceiver to go."""

    def seal(self: Port, round_: int, names: str) -> Work:
        yield from self._reconfigure("", names, None)  # pyright: ignore[reportPrivateUsage]
        return Sealed(round_, self.node.disk.position, max(self.node.disk.histories, default=1))

    patch.setattr(Port, "seal", seal)


def no_barrier(patch: Patch) -> None:
    """The older sync sets are dropped as soon as the names are in force."""

    def commit_barrier(state: State, rule: SyncSet, term: int) -> None:
        state.server.confirmed = rule

    patch.setattr(serving, "commit_barrier", commit_barrier)


def no_checkpoint(patch: Patch) -> None:
    """The checkpointer's flag is taken for granted."""
    apply_names = Port.apply_names

    def apply(self: Port, names: str, checkpoint: bool, all_walsenders: bool = False) -> Work:
        yield from apply_names(self, names, False, all_walsenders)

    patch.setattr(Port, "apply_names", apply)


def stale_grants(patch: Patch) -> None:
    """The lease never expires."""

    def forever(state: State) -> float:
        return state.now + 10**6

    def always(state: State) -> bool:
        return True

    patch.setattr("pgregent.core.lease.guard_deadline", forever)
    patch.setattr(restart, "lease_end", forever)
    for module in (promotion, serving, heartbeat):
        patch.setattr(module, "has_lease", always)


def rejoin_before_the_barrier(patch: Patch) -> None:
    """WAL that the older sync sets rely on is rewound or replaced."""

    def no_election(register: Register) -> bool:
        return not register.electing

    def always(state: State, register: Register) -> bool:
        return True

    for module in (following, replacing_data, when_to_clone):
        patch.setattr(module, "fork_is_final", no_election)
    for module in (replacing_data, starting, when_to_clone):
        patch.setattr(module, "primary_serves", always)


def handover_unproved(patch: Patch) -> None:
    """The new primary's WAL is not checked."""
    whole = handover.candidate

    def candidate(state: State) -> Any:
        heir = whole(state)
        return heir and dataclasses.replace(heir, replay_lsn=10**12)

    patch.setattr(handover, "candidate", candidate)


def unsynced_seal(patch: Patch) -> None:
    """A seal is on disk only a second after the vote that follows from it."""
    whole = SimAgent.persist

    def persist(self: SimAgent) -> None:
        durable = self.state.durable

        def synced() -> None:
            if self.state.durable is durable:
                whole(self)

        if durable.register is not None and durable.register.electing:
            self.world.call(1.0, self.proc, synced)
        else:
            whole(self)

    patch.setattr(SimAgent, "persist", persist)


def restore_command_left_on(patch: Patch) -> None:
    """A seal clears primary_conninfo only."""

    def seal(self: Port, round_: int, names: str) -> Work:
        yield from self._reconfigure("", names, None)  # pyright: ignore[reportPrivateUsage]
        self.node.disk.conf.restore = self.node.cluster_.archiving
        while True:
            server = self._running()  # pyright: ignore[reportPrivateUsage]
            if server.receiver is None and server.upstream is None and server.settled:
                histories = self.node.disk.histories
                return Sealed(round_, self.node.disk.position, max(histories, default=1))
            yield 0.005

    patch.setattr(Port, "seal", seal)


def rule_before_cas(patch: Patch) -> None:
    """New names are put into force while the register does not list them yet."""
    write = serving.write_register

    def apply_and_write(state: State, register: Register) -> None:
        before = state.register
        if before is not None and register.rules[-1] != before.rules[-1]:
            state.out.append(ApplySyncSet(register.sync_set, checkpoint=False))
        write(state, register)

    patch.setattr(serving, "write_register", apply_and_write)


def barrier_on_an_old_connection(patch: Patch) -> None:
    """The reload is not verified."""

    def apply_names(self: Port, names: str, checkpoint: bool, every: bool = False) -> Work:
        yield from self._reconfigure("", names, None)  # pyright: ignore[reportPrivateUsage]

    def barrier(self: Port, names: str) -> Work:
        yield 0.0002
        server = self._running()  # pyright: ignore[reportPrivateUsage]
        done = Signal()
        if not server.commit(self.node.checker.new_write(), done.fire):
            raise Unavailable("postgres", "not a primary")
        while not done.fired:
            yield 0.01
            if not server.alive:
                raise Unavailable("postgres", "connection lost")

    patch.setattr(Port, "apply_names", apply_names)
    patch.setattr(Port, "barrier", barrier)


def rewound_counts(patch: Patch) -> None:
    """Rewound, a node counts as before and votes at once, though it forgot what it acknowledged."""
    rewind = Port.rewind

    def remake(durable: Durable, stage: Stage) -> Durable:
        return dataclasses.replace(durable, stage=stage, promoting=0, promoted=0)

    def at_once(self: Port, source: str) -> Work:
        yield from rewind(self, source)
        self.node.disk.needed_lsn = 0

    patch.setattr(replacing_data, "new_incarnation", remake)
    patch.setattr(Port, "rewind", at_once)


def authority_from_the_reply(patch: Patch) -> None:
    """The lease is counted from when the answer came."""
    register_read, peer_heard = cluster_view.handle_register_read, cluster_view.handle_peer_record

    def read(state: State, register: Register | None, asked_at: float, members: Any) -> None:
        register_read(state, register, state.now, members)

    def heard(state: State, record: Record) -> None:
        peer_heard(state, record)
        peer = state.peer(record.incarnation.name)
        if peer.granted_term:
            peer.granted_at = state.now

    patch.setattr(step, "handle_register_read", read)
    patch.setattr(step, "handle_peer_record", heard)


def open_before_the_barrier(patch: Patch) -> None:
    """Clients are let in as soon as the server is a primary."""
    whole = primary.plan_primary

    def plan(state: State, role: Primary, register: Register) -> None:
        whole(state, role, register)
        if register.electing or state.server.opened:
            return
        if state.postgres.state is PgState.PRIMARY and state.pg is None:
            serving._open(state, role, register)  # pyright: ignore[reportPrivateUsage]

    patch.setattr(step, "plan_primary", plan)


def ineligible_leader_skipped(patch: Patch) -> None:
    """An ineligible member with more WAL is overlooked."""

    def choose(register: Register, cast: Mapping[Incarnation, Vote]) -> Incarnation | None:
        def humble(vote: Vote) -> Vote:
            return vote if vote.eligible else dataclasses.replace(vote, position=Position(0, 0))

        return election.choose_winner(register, {m: humble(v) for m, v in cast.items()})

    patch.setattr(voting, "choose_winner", choose)


def lost_cas_settled_by_a_read(patch: Patch) -> None:
    """A primary that starts again believes a read, though its own switchover may still land."""
    whole = restart.restart_server

    def restart_server(state: State, role: Primary, register: Register) -> None:
        if state.now - state.dcs.read_at < 1.0:
            state.server.written_seq = register.seq
        whole(state, role, register)

    patch.setattr(primary, "restart_server", restart_server)


def seal_lifted_on_a_timeout(patch: Patch) -> None:
    """A member whose election takes too long follows the primary again."""
    whole = standby.plan_standby

    def plan(state: State, role: Standby, register: Register) -> None:
        whole(state, role, register)
        if not register.electing or state.server.vote is None:
            return
        if state.now - state.server.voted_at > 0.2:
            request(state, Follow(register.primary, register.term))

    patch.setattr(step, "plan_standby", plan)


def vote_while_promoting(patch: Patch) -> None:
    """A member that has requested a promotion seals and votes like any other."""
    whole = voting.seal_and_vote

    def vote(state: State, register: Register) -> None:
        state.durable = dataclasses.replace(state.durable, promoting=0)
        whole(state, register)

    patch.setattr(voting, "seal_and_vote", vote)
    patch.setattr(early_votes, "seal_and_vote", vote)


def recreated_counts(patch: Patch) -> None:
    """A recreated node is taken for its earlier incarnation."""

    def stranger(self: Node) -> Durable:
        return Durable(Incarnation(self.name, f"{self.name}1"))

    patch.setattr(Node, "stranger", stranger)


def older_register_accepted(patch: Patch) -> None:
    """The register in the DCS is accepted, even if a newer one was seen."""
    whole = cluster_view.handle_register_read

    def read(state: State, register: Register | None, asked_at: float, members: Any) -> None:
        known = state.register
        if known and register and register.system_id == known.system_id:
            state.durable = dataclasses.replace(state.durable, register=register)
        whole(state, register, asked_at, members)

    patch.setattr(step, "handle_register_read", read)


def rewind_without_checkpoint(patch: Patch) -> None:
    """pg_rewind reads the control file of a new primary as it was before."""

    def nothing(self: Port, source: Any) -> None:
        pass

    patch.setattr(Port, "checkpoint_at", nothing)


def no_deadline(patch: Patch) -> None:
    """The guard does not keep the lease's deadline."""

    def check(self: Guard) -> None:
        pass

    patch.setattr(Guard, "check", check)


def past_the_fork_counts(patch: Patch) -> None:
    """A streaming standby counts, whatever timeline its walreceiver is on."""
    whole = synchronous_standbys.streaming_members

    def streaming(state: State) -> frozenset[Incarnation]:
        term = state.register.term if state.register is not None else 0
        said = {name: peer.record for name, peer in state.peers.items()}
        for name, record in said.items():
            state.peers[name].record = record and dataclasses.replace(
                record, upstream_timeline=term
            )
        found = whole(state)
        for name, record in said.items():
            state.peers[name].record = record
        return found

    patch.setattr(synchronous_standbys, "streaming_members", streaming)
    patch.setattr(serving, "streaming_members", streaming)


def shorter_log_counts(patch: Patch) -> None:
    """A member's lost WAL is ignored."""

    def never(*args: Any) -> bool:
        return False

    patch.setattr(election, "has_lost_wal", never)
    for module in (during_election, promotion, restart, voting):
        patch.setattr(module, "reset_if_wal_lost", never)


Mutant = Callable[[Patch], None]

BY_THEME: tuple[tuple[Mutant, str], ...] = (
    (one_seal_too_few, "false alarms"),
    (older_rules_dropped_at_the_appointment, "relays"),
    (rule_replaced, "crashes"),
    (no_barrier, "crashes"),
    (no_checkpoint, "crashes"),
    (stale_grants, "false alarms"),
    (barrier_on_an_old_connection, "changes"),
    (open_before_the_barrier, "crashes"),
    (older_register_accepted, "DCS data loss"),
    (rewind_without_checkpoint, "crashes"),
    (no_deadline, "slow DCS"),
    (shorter_log_counts, "snapshots"),
)
"""Each bug, and the theme whose schedules show it."""

BY_SCENE: tuple[tuple[Mutant, Callable[[int], str]], ...] = (
    (vote_without_a_seal, scenes.succession_while_the_primary_works),
    (vote_before_the_walreceiver_is_gone, scenes.succession_while_the_primary_works),
    (term_blind, scenes.successor_dies_while_the_old_primary_comes_back),
    (rejoin_before_the_barrier, scenes.return_before_the_barrier),
    (handover_unproved, scenes.handover_to_one_that_is_behind),
    (restore_command_left_on, scenes.sealed_beside_the_archive),
    (unsynced_seal, scenes.voter_dies),
    (recreated_counts, scenes.voter_is_made_anew),
    (rule_before_cas, scenes.names_without_their_rule),
    (rewound_counts, scenes.rewound_member_votes),
    (authority_from_the_reply, scenes.stale_answer),
    (ineligible_leader_skipped, scenes.furthest_may_not_succeed),
    (lost_cas_settled_by_a_read, scenes.handover_lands_late),
    (seal_lifted_on_a_timeout, scenes.succession_while_the_primary_works),
    (vote_while_promoting, scenes.promotion_outlasts_its_term),
    (past_the_fork_counts, scenes.follower_past_the_fork),
)
"""Each bug, and the scene that shows it."""
