"""Checks the invariants that README.md lists by codes such as S1. The checker sees all state, and
does not influence the cluster."""

from typing import TYPE_CHECKING

from pgregent.core.effects import Announce
from pgregent.core.events import AcceptLoss, CutOver, Event, RollBackUpgrade
from pgregent.core.state import State
from pgregent.core.types.observation import PgState
from pgregent.core.types.problem_kinds import SITE_UNPROTECTED
from pgregent.core.types.record import Record
from pgregent.core.types.register import (
    ANALYZING,
    FINISHED,
    Incarnation,
    Position,
    Register,
    Upgrade,
)
from tests.rigs.sim.fake_link import Link
from tests.rigs.sim.fake_postgres import Server
from tests.rigs.sim.fake_wal import CATCH_UP, Wal, holds
from tests.rigs.sim.ledger import Ledger, records_loss
from tests.rigs.sim.settled_set import is_settled_set

if TYPE_CHECKING:
    from tests.rigs.sim.node import Node
    from tests.rigs.sim.world import World


STALE_SLACK = 0.25
"""A replaced primary must be gone this many seconds after its lease. The margin allows for the
guard's reaction and for clock drift."""
STALE_ROUTE = 3.5
"""The entry point must stop routing to a replaced primary this many seconds after its lease."""
THAWS_IN = 0.02
"""A guard checks the clock within this many seconds after its frozen machine resumes."""
TOLD_WHY_AFTER = 5.0
"""This many seconds after its start, an agent must report a better reason than "starting"."""


def _may_lack(register: Register) -> bool:
    """Return whether a sync set is asynchronous, so that the next primary may lack commits."""
    return any(rule.asynchronous for rule in register.sync_sets)


class Checker:
    """Records commits, timelines and elections, and stops the run if an invariant is violated."""

    def __init__(self, world: World) -> None:
        self.world = world
        self.nodes: dict[str, Node] = {}
        self.violations: list[str] = []
        self.acked = 0
        self.newest_acked: dict[int, Wal] = {}
        """This has the newest acknowledged record of each timeline. That is enough, because WAL
        that has a record also has all earlier ones."""
        self.read_records: dict[int, Wal] = {}
        """This has each timeline's newest commit that a client read through the entry point."""
        self.given_up: list[Wal] = []
        """These are the newest acknowledged records whose loss the operator has accepted."""
        self.late_acks = 0
        self.appointed: dict[int, Incarnation] = {}
        self.ledger = Ledger()
        self.reached: dict[Incarnation, Position] = {}
        """This has the furthest WAL position that each incarnation of a member has ever had."""
        self.voted: dict[str, int] = {}
        """This has the last election round in which each node voted."""
        self.writers: dict[tuple[str, int], tuple[str, Incarnation]] = {}
        self.openings: list[tuple[float, int, str]] = []
        self.opened_logs: dict[int, tuple[list[Wal], int]] = {}
        self.opened_at: dict[int, float] = {}
        self.register: Register | None = None
        self.forgotten: Register | None = None
        """While the DCS is emptied or set back, this is the newest register that it once had."""
        self.ways: set[str] = set()
        self.silent_failovers = 0
        """This counts the elections that replaced a primary for its silence."""
        self.promises: dict[tuple[int, str], float] = {}
        """This has the short lease that a heartbeat has promised, by the register's version and the
        standby's incarnation id."""
        self.longest_lease = 0.0
        """In a run that changes the timeout, this is the longest lease that a member has had."""
        self._only_faulty: tuple[str, int] | None = None
        """This has the name and the term of the primary that is the only member to get a fault."""
        self._loss_requested = False
        self._now: dict[str, Incarnation] = {}
        self._before: dict[str, Incarnation] = {}
        """This has each node's identity from before its data directory was last recreated."""
        self._open: dict[str, int] = {}
        self._thaws: dict[str, int] = {}
        self._thawed_at: dict[str, float] = {}
        self._waived: set[int] = set()
        """The primaries of these terms were asynchronous, so their last commits may be lost."""
        self._rolled_back = range(0)
        """These terms belong to an upgrade that was rolled back. A primary of such a term that is
        cut off may keep running, because it is the operator who has to stop it."""
        self._writes = 0
        self._is_new = False

    def broken(self, what: str) -> None:
        self.violations.append(what)
        self.world.say("CHECK", what)
        self.world.stop = True

    def new_write(self) -> int:
        self._writes += 1
        return self._writes

    def told(self, event: Event) -> None:
        """Note an operator's request that may give up commits. Without one, none may be lost."""
        if isinstance(event, AcceptLoss | RollBackUpgrade | CutOver):
            self._loss_requested = True

    # --- the register (S7) ---------------------------------------------------------------------

    def registered(self, old: Register | None, new: Register) -> None:
        """Check and record a change of the register that the DCS stores (S7)."""
        before = (old.seq, old.round, old.term) if old else (0, 0, 0)
        forgotten, self.register = self.forgotten, new
        if forgotten is not None and new.term:
            self._written_again(forgotten, new)
        elif self._is_new:
            self._is_new = False
        elif new.term and ((new.seq, new.round) < before[:2] or new.seq != before[0] + 1):
            self.broken(f"S7: the register went from {before} to {new}")
        if forgotten is None and new.term > before[2]:
            if new.term in self.appointed:
                self.broken(f"S7: term {new.term} was assigned twice")
            self.appointed[new.term] = new.primary
            self.silent_failovers += bool(old and old.electing and new.terms[-1].after_silence)
            end = self.nodes[new.primary.name].disk.position
            end = max(end, self.reached.get(new.primary, end))
            self.ledger = self.ledger.with_successor(
                end, lossy=any(t.lossy for t in new.terms[-1:])
            )
        elif new.released:
            pass
        elif forgotten is None and old and old.term and new.primary != old.primary:
            self.broken(f"S7: term {new.term} got a different primary")
        if old is not None and old.upgrade is not None and old.system_id != new.system_id:
            self._note_rollback(old.upgrade, new)
        if old is not None and self._loss_requested and records_loss(new, after=old.term):
            self.gives_up(self.nodes[new.primary.name])
        elif old is not None and old.electing and old.term < new.term and _may_lack(old):
            self._waived.add(old.term)
            self._forget_lost(self.nodes[new.primary.name])
        self.ledger = self.ledger.with_register(new)
        rules = "; ".join(f"{r.primary.name}: {r}" for r in new.sync_sets)
        state = "electing" if new.electing else f"primary {new.primary.label}"
        self.world.say(
            "dcs", f"seq {new.seq} round {new.round} term {new.term} {state}: {rules} ({new.why})"
        )

    def _note_rollback(self, undone: Upgrade, new: Register) -> None:
        if new.upgrade is not None and new.upgrade.is_rollback:
            self._rolled_back = range(undone.term, new.term)
            node = self.nodes[new.primary.name]
            if lost := self._missing(node, self.newest_acked, undone.from_term):
                self.broken(
                    f"S9: the rollback to {node.name} loses {lost}, from before the upgrade"
                )

    def begins_anew(self) -> None:
        """Forget the register and all commits, because the operator has replaced the cluster with a
        backup."""
        self.forgotten = self.register = None
        self.newest_acked.clear()
        self._is_new = True

    def forgets(self) -> None:
        """Remember the newest register when the DCS loses its data."""
        if self.forgotten is None and self.register is not None and self.register.term:
            self.forgotten = self.register

    def _written_again(self, newest: Register, new: Register) -> None:
        """Check a register that is restored after DCS data loss. It must be newer than any that was
        seen, and must name no new primary.

        An older copy with the same content is allowed, since a member that saw the newest one then
        restores that too.
        """
        self.forgotten = newest if new.seq < newest.seq else None
        created_again = newest.seq == new.seq == 2  # before its creator had heard of it
        later = min(new.seq - newest.seq, new.round - newest.round)
        # The same once more says nothing else, whoever saw it before. With other numbers it does no
        # harm either, as long as no election of the one can be taken for one of the other.
        news = (new.term, new.primary, new.sync_sets) != (
            newest.term,
            newest.primary,
            newest.sync_sets,
        )
        alike = new == newest or not (news or newest.electing or abs(later) < 2)
        if later < 2 and not alike and not created_again:
            self.broken(f"S7: register restored as {new}, though {newest} had been seen")
        if self.appointed.get(new.term) != new.primary:
            self.broken(f"S7: {new.primary} was given term {new.term} by a restored register")

    def gives_up(self, node: Node) -> None:
        """Accept the loss of the commits that this member lacks, and of no others."""
        # The undo of a restore brings back what the restore had given up.
        log = node.disk.log
        still_lost = [record for record in self.given_up if not holds(log, len(log), record)]
        self.given_up = still_lost + self._forget_lost(node)

    def _forget_lost(self, node: Node) -> list[Wal]:
        """Stop expecting the commits that this member lacks, and return the newest of them."""
        log, lost = node.disk.log, list[Wal]()
        for records in (self.newest_acked, self.read_records):
            for timeline, record in [*records.items()]:
                if holds(log, len(log), record):
                    continue
                lost.append(record)
                kept = [r for r in log if r.timeline == timeline and r.lsn <= record.lsn]
                del records[timeline]
                if kept:
                    records[timeline] = kept[-1]
        return lost

    # --- writes (S1, S2, S4, S5) ---------------------------------------------------------------

    def wrote(self, node: Node, record: Wal) -> None:
        """Check that the node which wrote this record was elected for its timeline (S4, S5)."""
        if self._by_hand(node, record) or self._of_another_cluster(node):
            return
        self._sealed(node, "wrote")
        self.note_end(node)
        who = (node.name, node.store.incarnation)
        # A member that creates a cluster may die before anybody hears of it.
        first = self.writers.setdefault((node.disk.system_id, record.timeline), who)
        if first != who:
            self.broken(f"S5: timeline {record.timeline} is written by {who}, before by {first}")
        appointed = self.appointed.get(record.timeline)
        if appointed is not None and appointed != who[1]:
            self.broken(f"S5: timeline {record.timeline} belongs to {appointed}, written by {who}")
        if appointed is None and record.timeline > 1:
            self.broken(f"S4: {who} writes timeline {record.timeline}, without being elected")

    def _of_another_cluster(self, node: Node) -> bool:
        """Return whether the node's data is from a bootstrap that began while the existing
        cluster's members were down. Such a server writes WAL before it accepts connections."""
        register = self.forgotten or self.register
        ours = register.system_id if register is not None else ""
        return (
            bool(ours)
            and node.disk.system_id != ours
            and node.server is not None
            and node.server.closed
        )

    def _by_hand(self, node: Node, record: Wal) -> bool:
        """Return whether the server was promoted manually, and not elected for this timeline."""
        by_hand = node.server is not None and node.server.by_hand
        return by_hand and self.appointed.get(record.timeline) != node.store.incarnation

    def acknowledged(self, node: Node, record: Wal) -> None:
        """Record an acknowledged commit, and check that no later term has begun without it (S2)."""
        if self._is_waived(node, record):
            return
        self.acked += 1
        self._check_not_alone(node, record)
        if self._by_hand(node, record):
            self.broken(f"S2: {node.name}, promoted manually, acknowledged a commit")
        before = self.newest_acked.get(record.timeline)
        if before is None or before.lsn < record.lsn:
            self.newest_acked[record.timeline] = record
        for term, (log, count) in self.opened_logs.items():
            if term > record.timeline:
                self.late_acks += 1
                if not holds(log, count, record):
                    self.broken(
                        f"S2: write {record.write} acknowledged on timeline {record.timeline} by "
                        f"{node.name} after term {term} had begun without it"
                    )

    def only_primary_fails(self) -> None:
        """Assume from now on that the present standbys stay healthy, which enables S13."""
        assert self.register is not None
        self._only_faulty = self.register.primary.name, self.register.term

    def _check_not_alone(self, node: Node, record: Wal) -> None:
        """Check that a new primary commits nothing alone beside a healthy standby (S13)."""
        if self._only_faulty is None or not node.settings.synchronous:
            return
        faulty, term = self._only_faulty
        others = [other for other in self.nodes.values() if other is not node]
        healthy = [n.name for n in others if n.name != faulty and not n.settings.nosync]
        is_alone = not any(holds(n.disk.log, len(n.disk.log), record) for n in others)
        if healthy and is_alone and record.timeline > term and node.name != faulty:
            self.broken(f"S13: {node.name} commits alone beside the healthy {healthy[0]}")

    def _is_waived(self, node: Node, record: Wal) -> bool:
        """Return whether this commit may be lost. That is so if a rollback gives it up, or if a
        replaced asynchronous primary made it before its guard could check the clock."""
        if record.timeline in self._rolled_back:
            return True
        thawed = self.world.now - self._thawed_at.get(node.name, float("-inf")) <= THAWS_IN
        return record.timeline in self._waived and (thawed or node.guard is None)

    def read(self, server: Server) -> None:
        """Record what a client has read through the entry point, and check that no later term has
        begun without it (S3)."""
        if (seen := server.seen) is None or server.state is not PgState.PRIMARY:
            return
        # A client sees commits, but no barrier or promotion.
        log = reversed(server.node.disk.log)
        record = next((r for r in log if r.write is not None and r.lsn <= seen.lsn), None)
        if record is None:
            return
        if self._is_waived(server.node, seen):
            return
        before = self.read_records.get(record.timeline)
        if before is None or before.lsn < record.lsn:
            self.read_records[record.timeline] = record
            for term, (log, count) in self.opened_logs.items():
                if term > seen.timeline and not holds(log, count, record):
                    self.broken(
                        f"S3: data read on timeline {record.timeline} at {server.node.name} is "
                        f"not in term {term}, which had begun"
                    )

    def received(self, node: Node) -> None:
        """Check that a standby which has flushed WAL has not voted in the running election (S4). A
        voter may only catch up from another voter."""
        self.note_end(node)
        receiver = node.server.receiver if node.server is not None else None
        if receiver is None or receiver.label != CATCH_UP:
            self._sealed(node, "received")

    def ends_walsender(self, link: Link) -> None:
        """Check that a walsender which is terminated as stale has no walreceiver (L14)."""
        if link.receiving and link.standby.alive:
            self.broken(f"L14: the live walsender of {link.standby.node.name} is terminated")

    def note_end(self, node: Node) -> None:
        member, end = node.store.incarnation, node.disk.position
        self.reached[member] = max(end, self.reached.get(member, end))

    def _sealed(self, node: Node, did: str) -> None:
        state = node.agent.state if node.agent is not None else None
        if node.server is not None and node.server.by_hand:
            return  # Its agent promised nothing of what others do to its server.
        if state is not None and state.server.vote is not None:
            register = state.register
            if register is None:
                return
            # An early vote has the negated version of the register as its round.
            running = register.round if register.electing else -register.seq
            if state.server.vote.round == running:
                self.broken(f"S4: {node.name} {did} WAL after its vote in round {running}")

    def routed(self, term: int) -> None:
        """Check that the entry point does not route to a primary that was replaced long ago
        (S6)."""
        newest = max(self.opened_at, default=0)
        if term >= newest:
            return
        lease = max(self.longest_lease, *(node.settings.lease for node in self.nodes.values()))
        if self.world.now - self.opened_at[newest] > lease + STALE_ROUTE:
            self.broken(f"S6: routed to term {term} long after term {newest} began to serve")

    def stepped(self, node: Node, state: State) -> None:
        """Check that a member has a reason for its state after a step of its core (L3)."""
        if not state.why or (
            state.why == "starting" and state.now - state.started_at > TOLD_WHY_AFTER
        ):
            self.broken(f"L3: {node.name} gives no reason for {state.postgres.state.value}")
        me = state.me
        if (last := self._now.setdefault(node.name, me)) is not me and last != me:
            self._before[node.name], self._now[node.name] = last, me
        if state.server.vote is not None:
            self.voted[node.name] = state.server.vote.round

    def published(self, node: Node, state: State, record: Record) -> None:
        """Check a member's new heartbeat. If it asks the entry point for clients, the member must
        have all commits (S1, S3)."""
        server, register, term = node.server, record.register, 0
        if register is not None:
            for member in record.short_lease_for:
                self.promises[register.seq, member] = record.short_lease
        # An agent may not know yet that its server has exited; then no client is served.
        if server is not None and server.state is PgState.PRIMARY and register is not None:
            term = register.term if record.serving or record.admits_clients else 0
        if term and self._open.get(node.name) != term:
            self._opens(node, term)
        self._open[node.name] = term
        if term and state.settings.cross_site.promises_two_sites and not self._is_stale(term):
            self._check_two_sites(node, state, record)

    def _check_two_sites(self, node: Node, state: State, said: Record) -> None:
        """Check that every acknowledged commit is also outside the primary's site (S11).

        The check is skipped while the primary reports that this is not so, or has not yet learned a
        member's new site from its heartbeat.
        """
        if not said.serving or said.register is None or self.forgotten is not None:
            return
        sites = {name: other.settings.site for name, other in self.nodes.items()}
        heard = {name: peer.record.site for name, peer in state.peers.items() if peer.record}
        heard[node.name] = said.site
        knows = all(heard.get(name) in (None, site) for name, site in sites.items())
        if state.now - state.started_at < state.settings.startup_grace:
            knows = knows and all(m.name in heard for m in said.register.sync_set.members)
        if not knows or any(problem.kind == SITE_UNPROTECTED for problem in said.problems):
            return
        others = [n for n in self.nodes.values() if n.settings.site not in ("", sites[node.name])]
        named = {m.name: m for m in said.register.named}
        if any(named.get(n.name) not in (None, n.store.incarnation) for n in others):
            return  # A member has lost its data, which no site makes up for.
        for record in self.newest_acked.values():
            if not any(holds(n.disk.log, len(n.disk.log), record) for n in others):
                self.broken(f"S11: write {record.write} is only in the site of {node.name}")

    def _opens(self, node: Node, term: int) -> None:
        restore = node.store.register.restore if node.store.register else None
        if restore is not None and restore.term == term and term not in self.opened_at:
            self.gives_up(node)
        self.needs_storage(node, "serves")
        self.openings.append((self.world.now, term, node.name))
        if not self._is_stale(term):
            if lost := self._missing(node, self.newest_acked, term):
                self.broken(f"S1: {node.name} serves term {term} without the acknowledged {lost}")
            if lost := self._missing(node, self.read_records, term):
                self.broken(f"S3: {node.name} serves term {term} without {lost}, which was read")
        if term not in self.opened_logs:
            self.opened_logs[term] = (node.disk.log, len(node.disk.log))
            self.opened_at[term] = self.world.now
            for name, other in self.nodes.items():
                after = max(self.longest_lease, other.settings.lease) + STALE_SLACK
                self.world.call(after, None, self._deposed, name, term, self._thaws.get(name))

    @staticmethod
    def _missing(node: Node, records: dict[int, Wal], term: int) -> str:
        """Describe the records up to this term that the node lacks, or return "" if it has all."""
        log = node.disk.log
        return ", ".join(
            f"write {r.write} on timeline {t}"
            for t, r in records.items()
            if t <= term and not holds(log, len(log), r)
        )

    def thawed(self, node: Node) -> None:
        """Note that a frozen node resumes, so that it is excused until its guard can react."""
        self._thaws[node.name] = self._thaws.get(node.name, 0) + 1
        self._thawed_at[node.name] = self.world.now

    def _deposed(self, name: str, term: int, thaws: int | None) -> None:
        """Check, one of this member's leases after a new primary began to serve, that it is no
        primary of an earlier term (S6). A suspended one must stay suspended until it is killed."""
        node = self.nodes.get(name)
        if node is None or node.frozen or node.guard is None or thaws != self._thaws.get(name):
            return
        server = node.server
        if server is None or server.by_hand or server.timeline in self._rolled_back:
            return
        if server.state is not PgState.PRIMARY or server.timeline >= term:
            return
        if (server.timeline, name) not in {(began, who) for _, began, who in self.openings}:
            return  # Its agent froze before it opened: no entry point led clients there.
        if node.guard.suspended_since is not None:
            self.world.call(STALE_SLACK, None, self._deposed, name, term, thaws)
        elif self.world.now <= node.may_outlast_its_term:
            after = node.may_outlast_its_term - self.world.now + STALE_SLACK
            self.world.call(after, None, self._deposed, name, term, thaws)
        else:
            self.broken(f"S6: {name} still runs as primary of term {server.timeline}")

    def _is_stale(self, term: int) -> bool:
        return self.register is not None and self.register.term > term

    # --- copies (S8) ---------------------------------------------------------------------------

    def destroyed(self, node: Node, how: str) -> None:
        """Check that the WAL which a rewind or clone is about to discard is not needed (S8, S9)."""
        self.ways.add(how)
        if self.register is not None and self.register.kept_member == node.name:
            self.broken(f"S9: the {how} of {node.name} destroys the kept data")
        others = [n.disk for n in self.nodes.values() if n is not node and n.disk.usable]
        log = node.disk.log
        mine = [
            r.write
            for r in self.newest_acked.values()
            if node.disk.has_intact(r) and not any(disk.has_intact(r) for disk in others)
        ]
        if how != "clone" and any(holds(log, len(log), r) for r in self.given_up):
            self.broken(f"S8: the {how} of {node.name} destroys commits of an accepted loss")
        before = self._before.get(node.name)
        rules = self.register.sync_sets[:-1] if self.register else ()
        counted = [r for r in rules if before and before in (r.primary, *r.members)]
        if self.register and any(r.primary != self.register.primary for r in counted):
            self.broken(f"S8: the {how} of {node.name} destroys WAL that {counted[0]} relies on")
        if mine:
            self.broken(f"S8: the {how} of {node.name} destroys the last copy of the writes {mine}")

    def announced(self, node: Node, effect: Announce) -> None:
        if effect.how:
            self.ways.add(effect.how)

    def needs_storage(self, node: Node, does: str) -> None:
        """Check that the node has all its disks for the action that `does` names (S12)."""
        if node.unmounted or node.disk.lacks_changes:
            self.broken(f"S12: {node.name} {does} on a part of its storage")

    # --- major upgrades (S9) -------------------------------------------------------------------

    def uses_data(self, node: Node) -> None:
        """Check that the node's programs may run on its data directory now (S9)."""
        if not node.can_read_data or node.disk.has_private_server:
            self.broken(f"S9: {node.name} uses a data directory that is not ready for its version")

    def installs(self, node: Node) -> None:
        """Check that the old cluster is stopped and unchanged before the upgraded one replaces it,
        because the two share their table files (S9)."""
        rows = node.files.rows
        later = node.disk.log[len(rows) :]
        if node.server is not None:
            self.broken(f"S9: {node.name} replaces the data directory of a running server")
        if any(r.write is not None or r.timeline != rows[-1].timeline for r in later):
            self.broken(f"S9: {node.name} installs files that the old version has changed since")

    @staticmethod
    def _upgrade_settled(register: Register, expected: list[Node]) -> str:
        """Return "" if every member has reverted or finished the upgrade, or else what is left."""
        phase = register.upgrade.phase if register.upgrade is not None else ""
        if register.pending_upgrade is not None or phase == ANALYZING:
            return f"the upgrade is still {phase}"
        for node in expected:
            if node.files.plan or node.store.upgrade or (phase == FINISHED and node.files.has_old):
                return f"{node.name} has files of the upgrade"
            if node.agent is not None and node.agent.state.operations.upgrade is not None:
                return f"{node.name} still leads an upgrade"
        return ""

    # --- the end -------------------------------------------------------------------------------

    def settled(self) -> str:
        """Return "" if a primary serves and all other members stream, or else what is wrong."""
        register = self.register
        if register is None or register.electing or len(register.sync_sets) != 1:
            return "the register is not settled"
        if self.forgotten is not None:
            return "the register is lost"
        primary = self.nodes[register.primary.name]
        state = primary.agent.state if primary.agent else None
        if state is None or not primary.says_it_serves or state.register != register:
            return f"{primary.name} does not serve: {state.why if state else 'no agent'}"
        server = primary.server
        if server is None or server.closed:
            return f"{primary.name} does not accept connections"
        expected = [node for node in self.nodes.values() if node.expected]
        if (kept := self.nodes.get(register.kept_member)) in expected:
            if kept.server is not None:
                return f"{kept.name} is kept, but its server runs"
            expected.remove(kept)
        for node in expected:
            if node is primary:
                continue
            receiver = node.server.receiver if node.server else None
            relay = self.nodes.get(node.settings.replicate_from, primary)
            streams = receiver is not None and receiver.upstream in (server, relay.server)
            past_fork = receiver is not None and receiver.timeline != server.timeline
            if not streams or past_fork or not node.agent or node.agent.state.register != register:
                return f"{node.name} does not stream: {node.agent and node.agent.state.why}"
            if node.disk.end < primary.disk.end - 2000:
                return f"{node.name} is behind"
        seen = {link.standby.node.name for link in server.senders}
        standbys = [n.settings for n in expected if n.name in seen]
        if not is_settled_set(register.sync_set, primary.settings, standbys):
            return f"the sync set is {register.sync_set}"
        return self._upgrade_settled(register, expected) or self._reasons(register, expected)

    @staticmethod
    def _reasons(register: Register, expected: list[Node]) -> str:
        """Return "" if each member of the healthy cluster reports its true state, or else the
        first wrong report. This is the invariant L3 of README.md."""
        name, term = register.primary.name, register.term
        for node in expected:
            why = node.agent.state.why if node.agent else ""
            feeds = node.server.receiver if node.server else None
            source = feeds.upstream.node.name if feeds else name
            begins = f"streaming from {source} in term {term}"
            if node.name == name:
                begins = f"primary of term {term}; {register.sync_set.effect}"
            if not why.startswith(begins):
                return f"L3: {node.name} reports {why!r}, not {begins!r}"
        return ""

    def at_the_end(self) -> None:
        """Check that the final primary has every commit that was acknowledged or read (S1, S3)."""
        register = self.register
        assert register is not None
        node = self.nodes[register.primary.name]
        if lost := self._missing(node, self.newest_acked, register.term):
            self.broken(f"S1: in the end {node.name} lacks the acknowledged {lost}")
        if lost := self._missing(node, self.read_records, register.term):
            self.broken(f"S3: in the end {node.name} lacks {lost}, which was read")
