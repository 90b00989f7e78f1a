"""Runs minor and major upgrades, some with kills, and the operator's steps of docs/upgrade.md."""

import itertools
import random
import shutil
import subprocess
from collections.abc import Callable, Sequence
from pathlib import Path

from pgregent.common.adapters import faults
from pgregent.postgres.programs.installation import postgres_version
from tests.rigs.cluster import servers
from tests.rigs.cluster.checkers.clones import FIRST_START
from tests.rigs.cluster.command import COMMAND, clean_environment
from tests.rigs.cluster.processes import belonging_to
from tests.rigs.postgresql.versions import LAST_FOR_PGBACKREST
from tests.rigs.waiting import until
from tests.scenario.backups import BaseBackup, PgBackRest
from tests.scenario.consumers import TABLE, Consumers
from tests.scenario.contents import INTACT_KEYS, stored_keys
from tests.scenario.hosts import Machine
from tests.scenario.publisher import Publisher
from tests.scenario.system import (
    CLUSTER_SLOT,
    TAGS,
    WITHIN_S,
    Cluster,
    System,
    say,
    wait_through_errors,
)

_KEYS = f"SELECT key FROM {TABLE}"
BEFORE_COMMIT = ("preparing", "pg_upgrade", "linking")


def may_stay(host: Path, path: Path) -> bool:
    """Return whether `--finish` may leave this directory of the old version. It must belong to data
    that was set aside, or precede the member's first clone: that one stays in the tablespace's
    location even after its data directory has been removed.

    Only the last part of each link is compared, because links have the paths of the member's own
    mount namespace.
    """
    if not path.name.startswith("PG_"):
        return False
    old = (*host.glob("data.aside-*"), *host.glob("data.before-restore-*"))
    targets = {link.readlink().name for data in old for link in data.glob("pg_tblspc/*")}
    if path.parent.name != "tablespace":
        return path.parent.name in targets
    current = [link.readlink().name for link in host.glob("data/pg_tblspc/*")]
    if not current:
        # Nothing shows that the member was cloned, so data that was set aside must link here.
        return not all(name.startswith("pgregent-copy-") for name in targets)
    return all(name.startswith("pgregent-copy-") for name in current)


class Upgrades:
    """Upgrades the scenario's clusters. `versions` has the bin directories of the later
    versions."""

    def __init__(
        self,
        system: System,
        machine: Machine,
        consumers: Consumers,
        versions: Sequence[Path],
        *,
        publisher: Publisher,
    ) -> None:
        self._publisher = publisher
        self._system, self._machine, self._consumers = system, machine, consumers
        self._versions = list(versions)
        self._moments = itertools.cycle(BEFORE_COMMIT)
        self._minors = itertools.count()
        self._unfinished: tuple[Cluster, int] | None = None
        """The cluster that still has the files of an old major version, and that version."""
        self._command: subprocess.Popen[bytes]

    @property
    def bin_dir(self) -> Path:
        return self._machine.bin_dir

    def minor(self) -> None:
        """Update both clusters to a copy of their programs, which stands in for a new minor
        version."""
        machine = self._machine
        copy = servers.copy_programs(machine.bin_dir, machine.base / f"minor-{next(self._minors)}")
        for cluster in reversed(self._system.clusters):
            cluster.insist("upgrade", "--to", str(copy))

    def major(self, keep: str = "") -> None:
        if (rows := self._attempt(None, keep)) is not None:
            self._after_upgrade(rows)

    def roll_back(self, keep: str) -> None:
        """Upgrade with a kept member, commit with the new version, and go back."""
        if (rows := self._attempt(None, keep)) is None:
            return
        system, cluster = self._system, self._system.active
        system.wait_replayed(*system.running(cluster))
        system.execute("INSERT INTO spaced VALUES ('given up')")
        ((end,),) = system.execute("SELECT (pg_current_wal_lsn() + 2 * 16 * 1024 * 1024)::text")
        system.journal.allow("rollback", *system.running(cluster))
        done = cluster.command("upgrade", "--rollback")
        assert done.code == 0 and system.primary() == keep, done.message
        system.kept.clear()
        system.loss_accepted = system.rolled_back = True
        missing = rows - stored_keys(system, keep)
        assert not missing, f"the rollback has lost {len(missing)} rows from before the upgrade"
        assert not system.execute("SELECT 1 FROM spaced WHERE token = 'given up'")
        ((version,),) = system.execute("SHOW server_version_num")
        assert int(version) // 10000 == postgres_version(self.bin_dir).major
        self._publisher.subscribe_again()
        # Logical consumers skip all changes up to their positions. The checks repair their rows.
        past = f"SELECT 1 WHERE pg_switch_wal() > '{end}'"
        wait_through_errors("the WAL passes the consumers' positions", lambda: system.execute(past))
        self._follow_other_version()

    def go_back(self, chance: random.Random) -> None:
        """Start an upgrade, and kill the primary's host or agent before the upgrade commits. Each
        call uses the next moment of BEFORE_COMMIT."""
        if (rows := self._attempt(lambda: self._kill_at(next(self._moments), chance))) is not None:
            self._after_upgrade(rows)

    def go_on(self, chance: random.Random) -> None:
        """Upgrade, and kill the primary's host or agent after the commit, and again during
        ANALYZE."""

        def strike() -> None:
            self._kill_at("committed", chance)
            self._kill_at("analyzing", chance)

        if (rows := self._attempt(strike)) is not None:
            self._after_upgrade(rows)

    def finish(self) -> None:
        """Finish the last upgrade, if that is still to do. Files of the old version may stay
        only in the data that a clone has set aside."""
        if self._unfinished is None:
            return
        (cluster, old), self._unfinished = self._unfinished, None
        self._system.wait_replayed(*self._system.running(cluster))
        self._system.journal.allow("kept on the old version", *self._system.kept)
        assert cluster.command("upgrade", "--finish").code == 0
        self._system.kept.clear()
        self._system.wait_replayed(*self._system.running(cluster))
        patterns = ("data.upgrade-*", f"tablespace/**/*PG_{old}_*")
        left = [
            path
            for host, pattern in itertools.product(cluster.base.glob("*/"), patterns)
            for path in host.glob(pattern)
            if not may_stay(host, path)
        ]
        assert not left, f"--finish has left {', '.join(map(str, left))}"

    def _attempt(self, strike: Callable[[], None] | None, keep: str = "") -> set[int] | None:
        """Run `pgregent upgrade`, and call `strike` while it runs. Return the keys of the rows from
        before the upgrade, or None if it was cancelled or no newer version is left."""
        if not self._versions:
            say("    no newer version is left")
            return None
        with self._publisher.during_upgrade(postgres_version(self.bin_dir).major):
            return self._upgrade(strike, keep)

    def _upgrade(self, strike: Callable[[], None] | None, keep: str) -> set[int] | None:
        system, new = self._system, self._versions[0]
        cluster, primary = system.active, system.primary()
        self._replace_old_backup_tool(new)
        rows = {key for (key,) in system.execute(_KEYS)}
        file = cluster.file(cluster.names[0])
        with (self._machine.base / "backup" / "upgrade.log").open("a+") as log:
            begin = log.tell()
            words = [*COMMAND, "upgrade", "-c", file, "--to", new, "--force"]
            words += ["--keep", keep] if keep else []
            command = subprocess.Popen(words, env=clean_environment(), stdout=log, stderr=log)
            self._command = command
            if strike:
                strike()
            code = command.wait(4 * WITHIN_S)
            log.seek(begin)
            said = log.read()
        assert code != 2, said
        outcome = wait_through_errors("the end of the upgrade", self._outcome)
        say(f"    {outcome['phase']} {outcome['why']}")
        if outcome["phase"] != "upgraded":
            assert strike, f"an undisturbed upgrade was cancelled: {said}"
            return None
        assert not outcome["why"] and "physical replication to" in said, said
        if strike:  # Standbys that have not linked their files by the commit are left out.
            standbys = set(cluster.names) - {primary}
            system.journal.allow("interrupted upgrade", *standbys)
        # The old version's last checkpoint is never archived, as the command's check says.
        readers = (name for name in cluster.names if TAGS.get(name, {}).get("nostream"))
        system.journal.allow("upgrade without streaming", *readers)
        system.kept = {keep} if keep else set()
        return rows

    def _outcome(self) -> dict | None:
        upgrade = self._system.status().get("upgrade")
        return upgrade if upgrade and upgrade["phase"] in ("cancelled", "upgraded") else None

    def _kill_at(self, moment: str, chance: random.Random) -> None:
        cluster, name = self._system.active, self._system.primary()
        status: dict = {}

        def has_come() -> bool:
            status.update(cluster.get(name, "/pgregent/status")[1])
            upgrade = status.get("upgrade") or {"phase": "", "step": ""}
            return (
                self._command.poll() is not None
                or {
                    "preparing": upgrade["phase"] == "preparing",
                    "pg_upgrade": upgrade["step"].startswith(("Creating dump", "Restoring")),
                    "linking": "to link" in status["why"],
                    "committed": upgrade["phase"] == "analyzing",
                    "analyzing": upgrade["step"].startswith("analyzing"),
                }[moment]
            )

        until(moment, has_come, timeout=4 * WITHIN_S, every=0.01)
        # The last two moments are short, and may have passed.
        assert self._command.poll() is None or moment in ("linking", "analyzing"), status["upgrade"]
        whole = chance.random() < 0.5
        say(f"    the {'host' if whole else 'agent'} of {name} dies: {moment}")
        victims = belonging_to(cluster.base / name) if whole else {status["processes"]["agent"]}
        faults.kill_at_once(sorted(victims))
        if whole:
            cluster.kill(name)
        cluster.restart_agent(name)

    def _replace_old_backup_tool(self, new: Path) -> None:
        """If pgBackRest does not support the new version, the check has to say so."""
        system = self._system
        is_supported = postgres_version(new).major <= LAST_FOR_PGBACKREST
        if is_supported or not isinstance(system.backups, PgBackRest):
            return
        refusal = system.active.cli("upgrade", "--to", str(new), "--check", timeout=WITHIN_S)
        assert refusal.code == 2 and "install a newer pgBackRest" in refusal.message
        say("    pgBackRest is too old; changing to pg_basebackup and cp")
        system.use_backups(BaseBackup(self._machine, inline=True))
        self.take_backup()

    def take_backup(self) -> None:
        system, primary = self._system, self._system.primary()
        system.backups.take(system.active.base / primary, system.active.ports[primary])
        system.backups_replaced += 1

    def _after_upgrade(self, rows: set[int]) -> None:
        system = self._system
        missing = rows - system.backups.restored(INTACT_KEYS)
        assert not missing or system.was_asynchronous, f"the old backup lacks {len(missing)} rows"
        self._unfinished = system.active, postgres_version(self.bin_dir).major
        self._machine.bin_dir = self._versions.pop(0)
        self._follow_other_version()

    def _follow_other_version(self) -> None:
        system = self._system
        system.wait_replayed(*system.running(system.active))
        self.take_backup()
        self._consumers.receiver.start_afresh()
        self._create_standby_cluster_again()

    def _create_standby_cluster_again(self) -> None:
        system = self._system
        cluster, source = system.passive, system.active.address
        stored = cluster.get(cluster.names[0], "/config")[1]
        for name in cluster.names:
            cluster.kill(name)
            host = cluster.base / name
            for path in (*host.glob("data*"), host / "tablespace"):
                shutil.rmtree(path)
        slot = {} if system.by_archive else {"primary_slot_name": CLUSTER_SLOT}
        cluster.dynamic = {**stored, "standby_cluster": source | slot}
        cluster.scope, cluster.bin_dir = f"{cluster.scope}-next", self._machine.bin_dir
        system.journal.allow(FIRST_START, *cluster.names)
        cluster.start()
        system.wait_replayed(*cluster.names)
        if system.by_archive:
            system.follow(streaming=False)
