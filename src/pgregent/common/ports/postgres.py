"""The local PostgreSQL server and its data directory, as the agent uses them.

Every call is bounded in time and raises Refused or Unavailable when it was not done or when it is
not known whether it was; the agent checks again either way.
"""

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from enum import Enum
from typing import Protocol

from pgregent.core.errors import Refused
from pgregent.core.types.missing_wal import MissingWal
from pgregent.core.types.observation import Postgres
from pgregent.core.types.register import Position, Restore, Upgrade
lazy from pgregent.core.effects import FindLosses
lazy from pgregent.core.events import LossesFound, Promoted, Sealed, SuspensionChanged, Upgraded

FOLLOWED = "the other cluster"
"""The name of the Upstream that a standby cluster follows."""

PROBE_TIMEOUT = 0.2
"""Seconds that a probe of a server may take, on top of the two round trips that it needs."""
DISK_PROBE_EVERY = 1.0
"""Seconds between the test writes that reveal a hung disk."""

AUTH_FILE_MARK = b"; kept up to date by pgregent"
"""Ends the agent's line in PgBouncer's auth_file; PgBouncer ignores what follows the password."""


class ArchiveIncomplete(Refused):
    """The WAL archive may lack files of a member whose agent exits."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Upstream:
    """A member's server: to stream, clone or rewind from."""

    name: str
    host: str
    port: int | str
    """Of several hosts or ports, libpq takes the first that will do."""
    api_url: str = ""
    """Where its agent answers."""
    slot: str | None = None
    """The slot there by which to stream; None: this member's own, "": none."""
    any_host: bool = False
    """Whether a standby among several hosts will do; else libpq looks for the primary."""
    has_logical_slots: bool = False
    """Whether its agent has said that it has logical slots."""


@dataclass(frozen=True, slots=True)
class Donor:
    """A standby that is cloned instead of the primary, and the clone's newest allowed timeline."""

    member: Upstream
    newest: int


@dataclass(frozen=True, slots=True)
class KeptSlots:
    """The replication slots that an agent keeps on its server."""

    positions: Mapping[str, int] = frozendict()
    """How far the reader of each slot has come."""
    of_members: tuple[str, ...] = ()
    own: str = ""
    """The slot that other members keep for this member; empty if members have no slots."""


@dataclass(frozen=True, slots=True, kw_only=True)
class RunningSession:
    """A session whose work a stop would abort. It has no statement's text, which may contain a
    password."""

    pid: int
    database: str
    user: str
    command: str
    """The key words of its DDL, such as "ALTER TABLE"; empty for an old transaction."""
    seconds: int


@dataclass(frozen=True, slots=True)
class RunningWork:
    """A server's sessions that run DDL or have an old transaction."""

    sessions: tuple[RunningSession, ...] = ()
    has_more: bool = False
    failure: str = ""


@dataclass(frozen=True, slots=True)
class UnloggedTables:
    """The primary's unlogged tables that have rows, as database.schema.table."""

    names: tuple[str, ...] = ()
    has_more: bool = False
    failure: str = ""
    """Why the search is incomplete."""


class Answer(Enum):
    """What became of a new connection."""

    ANSWERED = "answered"
    REFUSED = "refused"
    SILENT = "silent"


class OnExit(Protocol):
    """Called when the server exits unexpectedly; see core.events.PostgresExited."""

    def __call__(self, why: str, *, data_at_fault: bool = ...) -> None: ...


class Upgrades(Protocol):
    """The steps of a major upgrade; core/effects.py describes them. Each first waits until the one
    that it replaces has ended."""

    async def prepare(self, upgrade: Upgrade) -> None: ...

    async def drain(self) -> None: ...

    async def run(self, upgrade: Upgrade) -> Upgraded: ...

    async def copy(self, upgrade: Upgrade, source: Upstream) -> None: ...

    async def install(self, upgrade: Upgrade, keep: bool, *, is_optional: bool) -> bool:
        """Return False if the data directory is still the old cluster's."""
        ...

    async def revert(self) -> None: ...

    async def conclude(self, upgrade: Upgrade) -> None: ...

    async def remove_old(self, upgrade: Upgrade) -> None: ...


class PostgresServer(Protocol):
    """One member's server."""

    async def open(
        self, on_exit: OnExit, on_suspension: Callable[[SuspensionChanged], None]
    ) -> None:
        """Take over or start the guard; `on_exit` is called if the server exits unexpectedly, and
        `on_suspension` when a suspension is found, begins or ends."""
        ...

    async def observe(self) -> Postgres:
        """Observe the server, or the data directory if none runs. Never raises."""
        ...

    async def start(
        self,
        label: str,
        names: str,
        upstream: Upstream | None,
        standby: bool,
        deadline: float | None,
        *,
        standbys: tuple[str, ...] = (),
    ) -> None:
        """Start it and wait until it answers queries. `label` is this member's application_name,
        `names` its synchronous_standby_names; a standby without `upstream` is sealed. That one may
        only have read its WAL by then, and accepts no connections yet. See `apply_names` for
        `standbys`."""
        ...

    async def stop(self, immediate: bool, hands_over: bool = False) -> None:
        """Stop until no process is left. A fast shutdown that makes no progress is killed. With
        `hands_over`, return once a primary has shut down and sent its WAL: only later effects wait
        for its archiver and its exit. After `prepare_exit`, the same holds for any server that has
        long waited only for its archiver."""
        ...

    async def run_script(self, command: tuple[str, ...]) -> str:
        """Run the operator's script until it ends, or this call is cancelled. Returns why it
        failed; empty if it did not."""
        ...

    async def follow(self, label: str, names: str, upstream: Upstream) -> None:
        """Make the running standby stream from `upstream`."""
        ...

    async def seal(self, round_: int, names: str, read_archive: bool = False) -> Sealed:
        """Take no more WAL; answer with the end of the WAL once nothing can arrive any more. See
        core.effects.Seal for `read_archive`."""
        ...

    async def catch_up(
        self, round_: int, names: str, source: Upstream, until: int, later_timeline: bool = False
    ) -> Sealed:
        """Stream from another sealed standby until the WAL comes to `until`, and seal again. See
        core.effects.CatchUp."""
        ...

    async def read_wal_end(self, round_: int) -> Sealed:
        """Find where the WAL of the stopped server ends, without a start."""
        ...

    async def complete_wal(self, round_: int, names: str, source: Upstream, until: int) -> Sealed:
        """Take WAL from the disk of `source`, whose server is stopped, until this sealed standby's
        WAL comes to `until`, and seal again."""
        ...

    async def repair_wal(self, source: Upstream, start: int, until: Position) -> None:
        """See core.effects.RepairWal."""
        ...

    async def promote(
        self,
        term: int,
        names: str,
        standbys: tuple[str, ...] = (),
        sent: int = 0,
        accepts_loss: bool = False,
        *,
        logical_slots: frozenset[str] = frozenset(),
        missing_wal: MissingWal = MissingWal.NONE,
    ) -> Promoted:
        """Finish replay and promote to timeline `term`, and create the slots of `standbys`. See
        core.effects.Promote for the others."""
        ...

    async def apply_names(
        self,
        names: str,
        checkpoint: bool,
        all_walsenders: bool = False,
        standbys: tuple[str, ...] = (),
    ) -> None:
        """Put synchronous_standby_names into force; CHECKPOINT makes the sync flag certain.
        `all_walsenders`: end each walsender that does not show the new names. `standbys`: the
        members that have to have a commit before logical consumers get it."""
        ...

    async def admit(self) -> None:
        """Accept client connections on a server that was started as a primary."""
        ...

    async def barrier(self, names: str) -> None:
        """Commit under `names` and return when it was acknowledged without a warning."""
        ...

    async def checkpoint(self, hands_over: bool = False) -> None:
        """CHECKPOINT. A primary that `hands_over` next may also fill its WAL segment."""
        ...

    async def initdb(self) -> str:
        """Create the data directory; returns the system identifier."""
        ...

    async def ensure_roles(self) -> None:
        """In a cluster that is new to its agents, create the configured roles, and run the
        operator's post_bootstrap command. Does nothing once both are done."""
        ...

    async def prepare_rewind(self, source: Upstream, lost_from: int = 0) -> None:
        """Check that pg_rewind can run, and leave the data usable. The WAL from `lost_from` on
        (0: none) is copied beside the data directory."""
        ...

    async def rewind(self, source: Upstream) -> int:
        """Run pg_rewind from `source`, and return the LSN at which the data becomes consistent."""
        ...

    async def prepare_clone(
        self, source: Upstream, donor: Donor | None = None, basebackup: bool = False
    ) -> None:
        """Take a base backup of `source` or `donor` next to the data directory, whose server may
        keep serving reads. Returns at once if there is a complete one that can follow `source`.
        With `basebackup`, pg_basebackup takes a new one in any case."""
        ...

    async def clone(
        self,
        source: Upstream,
        donor: Donor | None = None,
        basebackup: bool = False,
        *,
        may_be_only_copy: bool = False,
    ) -> None:
        """Set the stopped server's data directory aside and replace it by a base backup. Without a
        complete one that can follow `source`, this first takes one as `prepare_clone` does, or
        waits for the one in progress. If a repair in place is unfinished, continue it instead."""
        ...

    async def begin_repair(
        self, source: Upstream, *, basebackup: bool = False, may_be_only_copy: bool = False
    ) -> None:
        """Give up the stopped server's data, so that `clone` overwrites it; see BeginRepair."""
        ...

    async def restore_backup(self, system_id: str, newest: int) -> None:
        """Fill the empty data directory by a method that needs no primary. The backup has to be of
        the cluster `system_id`, and of no later timeline than `newest`."""
        ...

    async def set_aside(self, restore: Restore, install: bool) -> None:
        """See core.effects.SetAside."""
        ...

    def followed(self) -> Upstream:
        """The server that this standby cluster follows. Raises Unavailable if there is none."""
        ...

    def name_slots(self, plain: bool) -> None:
        """Name the members' slots as Register.plain_slots says, from now on."""
        ...

    async def keep_slots(
        self,
        members: tuple[str, ...],
        downstreams: tuple[str, ...] = (),
        cascading: Mapping[str, int] = ...,
        primary: Upstream | None = None,
    ) -> None:
        """On a primary, have physical slots for exactly these members; users' slots may stay.
        Idle slots of `cascading` members, which may stream from elsewhere, keep WAL from
        the given positions on. On a standby, have slots for the `downstreams`, and copy the
        operator's slots and those of the other members from `primary` (None: from the server that
        this one streams from). No member can stream through the copy of its slot."""
        ...

    async def end_walsender(self, member: str, pid: int, flush_lsn: int) -> None:
        """Signal the walsender `pid` to exit, if it holds the slot of `member` and its standby has
        still confirmed only `flush_lsn`. One that cannot send needs a second signal."""
        ...

    def end_idle_readers(self, begun_before: float) -> None:
        """For the next seconds, end each session of this standby that had begun by this Unix time
        when it is idle outside a transaction. Backups and the agents' sessions stay."""
        ...

    async def set_deadline(self, at: float | None, grace: float, slack: float = 0.0) -> None:
        """Have the guard suspend the server that runs now at `at` (CLOCK_BOOTTIME; None: never),
        and kill it `grace` seconds later. If the guard hangs, a required watchdog resets the host
        at most `slack` seconds after `at`."""
        ...

    async def suspend_at(self, at: float | None) -> bool:
        """Have the guard suspend the server that runs now from `at` on (None: never). Return False
        if the standbys cannot rely on that."""
        ...

    async def find_losses(self, effect: FindLosses, candidate: Upstream | None) -> LossesFound:
        """Find what a failback to `candidate` would destroy. Each query has a time limit."""
        ...

    async def probe(self, host: str, port: int) -> Answer:
        """Tell how another member's server answers a new connection in 0.2 s + two round trips."""
        ...

    def prepare_exit(self, report: Callable[[str], None]) -> None:
        """From now on, let a shutdown finish the file that is being archived, because the agent is
        about to exit. `report` gets the progress of any wait for the archive."""
        ...

    def may_have_unarchived_wal(self) -> bool:
        """Whether `complete_archive` is needed; never before `prepare_exit`."""
        ...

    async def complete_archive(self, has_successor: bool) -> None:
        """Archive the WAL that the stopped server has left, unless a successor will. Raises
        ArchiveIncomplete with the names of the files that the archive may lack."""
        ...

    async def quit(self) -> None:
        """End the guard; nothing runs any more."""
        ...

    async def close(self) -> None:
        """Disconnect from the guard and the server; both keep running."""
        ...

    def processes(self) -> tuple[int | None, int | None]:
        """The pids of guard and postmaster."""
        ...
