"""The rows of the table that holds each way back from a backup to the same rules.

They are in docs/backup.md, under "Rules for all restored data". Each test with `every_path` is
a column. It runs for all of `PATHS`, except those for which it gives a reason. So a new path fails
until it follows each rule, or has a reason not to.

| rule | its columns are in |
|---|---|
| which backup | test_ordinary_backups, test_flawed_backups |
| which programs | test_ordinary_backups |
| which files stay | test_ordinary_backups, test_waiting |
| what a copy may touch | test_ordinary_backups |
| which timeline | test_ordinary_backups, test_timelines |
| room, locks and time | test_giving_way, test_waiting |
"""

import re
import shutil
import subprocess
from collections.abc import Callable, Generator, Mapping
from contextlib import AbstractContextManager, contextmanager
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

import psycopg
import pytest

from tests.operations.backups.paths.hosts import LONG_S, Host, Production, Restore
from tests.rigs.cluster.command import Finished
from tests.rigs.cluster.nodes import execute

_CHARTS_BACKUP = Path(__file__).parents[4] / "deploy/helm/pgregent/templates/_backup.tpl"


@dataclass(frozen=True, slots=True, kw_only=True)
class Server:
    """What a server with restored data says about itself."""

    major: int
    orders: int | None
    """The number of rows in that table; None if it is damaged."""
    hba_signatures: list[str]
    included_signatures: list[str]
    runs_subscription: bool
    archives: bool
    timeline: int

    @staticmethod
    def at(conninfo: str) -> Server:
        def values(query: str) -> list[Any]:
            return [value for (value,) in execute(conninfo, query)]

        try:
            [orders] = values("SELECT count(*) FROM orders")
        except psycopg.errors.DataCorrupted:
            orders = None
        rejected = "SELECT user_name[1] FROM pg_hba_file_rules WHERE auth_method = 'reject'"
        signed = "SELECT substr(name, 8) FROM pg_file_settings WHERE name ~ '^signed'"
        timeline = (
            "SELECT coalesce((SELECT received_tli FROM pg_stat_wal_receiver), timeline_id) "
            "FROM pg_control_checkpoint()"
        )
        return Server(
            major=int(*values("SHOW server_version_num")) // 10000,
            orders=orders,
            hba_signatures=values(rejected),
            included_signatures=values(signed),
            runs_subscription=any(values("SELECT subenabled FROM pg_subscription")),
            archives=values("SHOW archive_mode") != ["off"],
            timeline=values(timeline)[0],
        )


@dataclass(frozen=True, slots=True, kw_only=True)
class Outcome:
    """`said` is the command's output, or else the agent's log. `server` is None after a failure,
    and after a backup test."""

    code: int
    said: str
    server: Server | None = None
    restores: tuple[Restore, ...] = ()

    @property
    def restored(self) -> Server:
        assert self.code == 0 and self.server, self.said
        return self.server


@dataclass(frozen=True, slots=True)
class Way:
    """A path. `host` provides the member that gets the data, and `act` is what the operator does
    there. Afterwards production is as before, apart from its timeline and its subscriptions."""

    name: str
    host: Callable[[Production], AbstractContextManager[Host]]
    act: Callable[[Host], Outcome]

    def run_on(self, host: Host) -> Outcome:
        earlier = len(host.restores())
        outcome = self.act(host)
        return replace(outcome, restores=tuple(host.restores()[earlier:]))

    def run(self, production: Production) -> Outcome:
        with self.host(production) as host:
            return self.run_on(host)


@contextmanager
def _primary(production: Production) -> Generator[Host]:
    yield production.a


@contextmanager
def _standby(production: Production) -> Generator[Host]:
    yield production.b


@contextmanager
def _new_host(production: Production) -> Generator[Host]:
    production.stop("b")
    for name in ("data", "data.pgregent"):
        shutil.rmtree(production.b.place / name)
    yield production.b


@contextmanager
def _empty_cluster(production: Production) -> Generator[Host]:
    with production.new_cluster() as new:
        new.start().wait_passing("/primary")
        yield Host(new, "n")


@contextmanager
def _future_cluster(production: Production) -> Generator[Host]:
    with production.new_cluster() as new:
        new.is_from_backup = True
        new.write_file("n")
        yield Host(new, "n")


@contextmanager
def _future_release(production: Production) -> Generator[Host]:
    """Provide a member whose command is the one in the chart's template."""
    template = _CHARTS_BACKUP.read_text()
    [choice] = re.findall(r"\$choose := printf `(.*?)`", template)
    [command] = re.findall(r"printf `(sh -c .*?)`", template)
    with _future_cluster(production) as host:
        host.cluster.bootstrap_command = command % (choice % ("main", "namespace"), "")
        host.cluster.write_file(host.name)
        yield host


def _served(host: Host, ended: Finished) -> Outcome:
    if ended.code:
        return Outcome(code=ended.code, said=ended.message)
    host.cluster.wait_healthy(LONG_S)
    return Outcome(code=0, said=ended.message, server=Server.at(host.cluster.direct(host.name)))


def _restore(host: Host) -> Outcome:
    source = () if host.cluster.archives else ("--stanza", "main")
    if host.cluster.has_script:
        source = ("--method", "backup")
    return _served(host, host.cli("restore", *source, "--member", host.name, "--force"))


def _copy(host: Host) -> Outcome:
    directory = host.cluster.base / "copy"
    ended = host.cli("restore", "--copy", str(directory))
    if ended.code:
        return Outcome(code=ended.code, said=ended.message)
    try:
        server = Server.at(f"host={directory} port=5432 user=postgres")
    finally:
        [removal] = (line for line in ended.message.splitlines() if "pg_ctl" in line)
        subprocess.run(removal, shell=True, check=True, cwd="/")
    shutil.rmtree(directory, ignore_errors=True)
    return Outcome(code=0, said=ended.message, server=server)


def _test(host: Host) -> Outcome:
    ended = host.cli("backup", "test", "--member", host.name)
    return Outcome(code=ended.code, said=ended.message)


def _start(host: Host) -> Outcome:
    earlier = len(host.log())
    host.cluster.start(host.name).wait_healthy(LONG_S)
    return _served(host, Finished(0, host.log()[earlier:], ""))


def _reclone(host: Host) -> Outcome:
    return _served(host, host.cli("reinit", "--wait", "--force", host.name))


def _repair(host: Host) -> Outcome:
    return _served(host, host.cli("reinit", "--in-place", "--wait", "--force", host.name))


TEST = Way("backup-test", _standby, _test)
COPY = Way("restore-copy", _standby, _copy)
BOOTSTRAP = Way("bootstrap-method", _future_cluster, _start)
CHART = Way("chart", _future_release, _start)
"""A BOOTSTRAP with another command, so it needs only the columns about the choice of a backup."""
ELSEWHERE = Way("restore-elsewhere", _empty_cluster, _restore)
"""`restore` in another cluster, as for staging."""
JOIN = Way("clone-of-new-member", _new_host, _start)
RECLONE = Way("clone", _standby, _reclone)
REPAIR = Way("repair", _standby, _repair)
RESTORE = Way("restore", _primary, _restore)
PATHS = (TEST, COPY, BOOTSTRAP, ELSEWHERE, JOIN, RECLONE, REPAIR, RESTORE)
STANDBYS = (JOIN, RECLONE, REPAIR)
"""The paths whose result follows a primary."""


def every_path(but: Mapping[Way, str] | None = None) -> pytest.MarkDecorator:
    """Make a test a column of the table. `but` has its empty cells, each with the reason."""
    empty = but or {}
    assert all(empty.values()), "an empty cell needs a reason"
    rows = [path for path in PATHS if path not in empty]
    return pytest.mark.parametrize("path", rows, ids=[path.name for path in rows])
