"""Simulates the steps of a major upgrade, whose real code is in upgrade/steps.

As in port.py, a step can be abandoned or fail at every `yield`. The new cluster's WAL is simulated
as the old one's up to its last checkpoint, and one record of the new timeline: so the checker finds
the old commits in it. Only the system identifier keeps the old standbys from streaming it.
"""

from dataclasses import dataclass, replace
from typing import TYPE_CHECKING

from pgregent.core.effects import (
    ConcludeUpgrade,
    CopyUpgrade,
    DrainConsumers,
    InstallUpgrade,
    PrepareUpgrade,
    RemoveOldVersion,
    RevertUpgrade,
    RunUpgrade,
    UpgradeEffect,
)
from pgregent.core.errors import Refused, Unavailable
from pgregent.core.events import Installed, Upgraded
from pgregent.core.types.observation import PgState
from pgregent.core.types.register import Upgrade
from tests.rigs.sim.fake_postgres import Server
from tests.rigs.sim.fake_wal import FIRST_MAJOR, Disk, Wal
from tests.rigs.sim.world import Work

if TYPE_CHECKING:
    from tests.rigs.sim.node import Node

POLL = 0.1
REPLAY_TIMEOUT = 2.0
SEGMENT = 1000
"""The new cluster's WAL begins at least this many bytes after the end of the old cluster's."""


@dataclass(frozen=True, slots=True)
class Bundle:
    """Describes the new catalogs that pg_upgrade has made for the upgrade `id`. `start_lsn` is the
    new cluster's shutdown checkpoint."""

    id: int
    system_id: str
    start_lsn: int
    last: Wal


@dataclass(frozen=True, slots=True)
class UpgradeFiles:
    """Describes the programs and files of an upgrade that lie outside a member's data directory."""

    programs: int = FIRST_MAJOR
    """The agent uses the PostgreSQL programs of this major version."""
    plan: int = 0
    """This is the ID of the upgrade in upgrade.json, or 0 if there is no such file."""
    bundle: Bundle | None = None
    rows: tuple[Wal, ...] = ()
    """If a new cluster exists, `bundle` has its catalogs, and `rows` the WAL that its tables
    reflect."""
    complete: bool = False
    has_old: bool = False
    """If true, the old version's data directory is still kept."""


class Upgrader:
    """Carries out the steps of an upgrade for one agent."""

    def __init__(self, node: Node) -> None:
        self.node, self.world = node, node.world
        self.offered: Bundle | None = None

    def carry_out(self, effect: UpgradeEffect) -> Work:
        yield self.world.between(0.001, 0.02)
        while self.node.disk_hangs:
            yield POLL
        if isinstance(effect, self.node.failing_steps):
            raise Refused("a fault of the simulator")
        match effect:
            case PrepareUpgrade(upgrade):
                yield from self._prepare(upgrade)
            case DrainConsumers():
                yield from self._drain()
            case RunUpgrade(upgrade):
                return (yield from self._run(upgrade))
            case CopyUpgrade(upgrade, source):
                if self.node.linking_takes:
                    yield self.node.linking_takes
                yield from self._copy(upgrade, source.name)
            case InstallUpgrade(upgrade, keep=keep):
                return Installed((yield from self._install(upgrade, keep)))
            case ConcludeUpgrade():
                yield self.world.between(0.05, 2.0)
                self._session(PgState.PRIMARY)
            case RemoveOldVersion():
                self._change(has_old=False)
            case RevertUpgrade():
                yield from self._stop_private_server()
                yield from self._revert()
        return None

    def _change(self, **changes: object) -> None:
        self.node.files = replace(self.node.files, **changes)

    def _session(self, state: PgState) -> Server:
        server = self.node.server
        if server is None or not server.answers or server.state is not state:
            raise Unavailable("postgres", "the server does not reply")
        return server

    def _begin(self, upgrade: Upgrade) -> Work:
        yield from self._revert()
        if self.node.files.has_old:
            raise Refused("the old data directory of the last upgrade exists")
        if self.node.disk_is_full:
            raise Refused("No space left on device")
        self._change(plan=upgrade.id)

    def _prepare(self, upgrade: Upgrade) -> Work:
        self._session(PgState.PRIMARY)
        yield from self._begin(upgrade)
        yield self.world.between(0.05, 0.5)

    def _drain(self) -> Work:
        """Close the primary to clients, and wait as if consumers of logical slots had to catch
        up."""
        self._session(PgState.PRIMARY).closed = True
        yield self.world.between(0.001, 0.3)

    def _run(self, upgrade: Upgrade) -> Work:
        node, disk = self.node, self.node.disk
        stopped = node.server is None and disk.clean and not disk.standby and not disk.disabled
        if not stopped or disk.checkpoint_lsn != upgrade.checkpoint_lsn:
            raise Refused("PostgreSQL has been started since the agent shut it down")
        rows = tuple(disk.log)
        disk.clean, disk.has_private_server = False, True
        self._append(disk)
        yield self.world.between(0.02, 0.3)
        if not disk.has_private_server:
            raise Refused("pg_upgrade failed: the old server has ended")
        yield from self._stop_private_server()
        yield node.pg_upgrade_takes or self.world.between(0.05, 1.0)
        disk.disabled = True
        yield self.world.between(0.01, 0.2)
        if node.disk is not disk:
            raise Refused("pg_upgrade failed: the data directory is gone")
        start_lsn, system_id = disk.end + SEGMENT, str(self.world.random.randrange(10**9))
        self.offered = Bundle(upgrade.id, system_id, start_lsn, Wal(upgrade.term, start_lsn + 100))
        self._change(bundle=self.offered, rows=rows)
        yield self.world.between(0.005, 0.2)
        self._change(complete=True)
        return Upgraded(system_id, start_lsn)

    def _append(self, disk: Disk) -> None:
        """Write a WAL record of the old version that no standby receives."""
        disk.log.append(Wal(disk.position.timeline, disk.end + 100))

    def _stop_private_server(self) -> Work:
        """Stop the server that pg_upgrade runs on the old data, which can outlive an agent."""
        yield self.world.between(0.005, 0.1)
        if (disk := self.node.disk).has_private_server:
            disk.has_private_server, disk.clean, disk.checkpoint_lsn = False, True, disk.end
            self._append(disk)

    def _copy(self, upgrade: Upgrade, source: str) -> Work:
        node = self.node
        if node.files.complete and node.files.plan == upgrade.id:
            return
        yield from self._begin(upgrade)
        while (bundle := self._fetch(source)) is None or bundle.id != upgrade.id:
            yield POLL
        replayed, until = -1, 0.0
        while (lsn := self._session(PgState.STANDBY).replayed) <= upgrade.checkpoint_lsn:
            if lsn > replayed:
                replayed, until = lsn, self.world.now + REPLAY_TIMEOUT
            if self.world.now > until:
                raise Refused("replay has stopped before the end of WAL")
            yield POLL
        disk = node.disk
        if (disk.system_id, disk.position.timeline) != (upgrade.old_system_id, upgrade.from_term):
            raise Refused("this standby is not on the primary's timeline")
        rows = tuple(disk.log)
        yield self.world.between(0.01, 0.5)
        if node.disk is not disk:
            raise Refused("the data directory is gone")
        self._change(bundle=bundle, rows=rows)
        yield self.world.between(0.005, 0.2)
        self._change(complete=True)

    def _fetch(self, source: str) -> Bundle | None:
        agent = self.node.cluster[source].agent
        if agent is None or not self.world.net.both("peers", self.node.name, source):
            raise Unavailable("peer", "could not fetch the new catalogs from the primary")
        return None if agent.proc.frozen else agent.upgrader.offered

    def _install(self, upgrade: Upgrade, keep: bool) -> Work:
        node = self.node
        yield from self._stop_private_server()
        if keep and node.files.complete and node.files.plan == upgrade.id:
            yield from self._rename(upgrade)
        yield from self._revert()
        self._change(programs=upgrade.major)
        yield self.world.between(0.001, 0.05)
        return node.disk.system_id != upgrade.old_system_id

    def _rename(self, upgrade: Upgrade) -> Work:
        node = self.node
        if node.files.bundle is not None and node.disk.exists:
            node.checker.installs(node)
            node.disk.disabled = True
            yield self.world.between(0.001, 0.1)
            node.disk = Disk()
            self._change(has_old=True)
            yield self.world.between(0.001, 0.1)
        if (bundle := node.files.bundle) is not None:
            node.say(f"the new cluster of PostgreSQL {upgrade.major} is the data directory")
            node.disk = Disk(
                exists=True,
                major=upgrade.major,
                system_id=bundle.system_id,
                log=[*node.files.rows, bundle.last],
                histories={upgrade.term: True},
                control_timeline=upgrade.term,
                clean=True,
                checkpoint_lsn=bundle.start_lsn,
                standby=False,
            )
            self._change(bundle=None, rows=())
            yield self.world.between(0.001, 0.1)
        self._change(plan=0, complete=False)

    def _revert(self) -> Work:
        self.offered = None
        if self.node.files.plan:
            self.node.disk.disabled = False
            yield self.world.between(0.001, 0.1)
            self._change(bundle=None, rows=())
            yield self.world.between(0.001, 0.1)
            self._change(plan=0, complete=False)
