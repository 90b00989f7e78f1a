"""Lists faults that stay hidden until the day of need, and some harmless changes.

Each is a generator: it makes its change, yields, and then repairs it as an operator would. Most
are kinds of `pgregent doctor`, or were found in reviews. These come from public reports:

- GitLab's outage of 31 January 2017: the only standby had been wiped, no WAL was archived, and the
  bucket for the backups was empty.
  https://about.gitlab.com/blog/2017/02/10/postmortem-of-database-outage-of-january-31/
- https://github.com/patroni/patroni/issues/894: pg_hba.conf lacked an entry for replication, which
  showed after the first failover.
- https://github.com/pgbackrest/pgbackrest/issues/524: archive_command was /bin/true for an hour, to
  save the primary's disk.
- https://github.com/pgbackrest/pgbackrest/issues/1829: archive.info had vanished from a bucket.
"""

import json
import os
import re
import shutil
import subprocess
from collections.abc import Callable, Iterable, Iterator
from contextlib import AbstractContextManager, contextmanager
from dataclasses import dataclass
from enum import Enum, IntEnum, auto
from pathlib import Path
from typing import Any

import psycopg
import pytest
import yaml

from tests.monitoring.promise.disaster import restored
from tests.monitoring.promise.production import LONG_S, Production, directory
from tests.rigs.cluster.nodes import execute
from tests.rigs.waiting import until

Steps = Iterator[None]


class Course(Enum):
    """What becomes of a change if nobody repairs it. This tells a test what to wait for."""

    HARMLESS = auto()
    HEALS = auto()
    LASTS = auto()


class Turn(IntEnum):
    """The order in which changes are combined. They are repaired in the opposite order."""

    HARMLESS = auto()
    FIRST = auto()
    """It needs a healthy cluster, for the change or for the repair."""
    ANY = auto()
    LAST = auto()
    """Other changes may be impossible after it."""


@dataclass(frozen=True, slots=True)
class Change:
    name: str
    applied: Callable[[Production], AbstractContextManager[None]]
    course: Course
    turn: Turn
    alert: str
    """The kind of a lasting fault's alert, or its name if it has no kind. Another alert could be
    left over from an earlier test."""


CATALOGUE: dict[str, Change] = {}
Entry = Callable[[Callable[[Production], Steps]], Change]


def _entry(course: Course, turn: Turn, alert: str = "") -> Entry:
    def add(steps: Callable[[Production], Steps]) -> Change:
        name = steps.__name__
        CATALOGUE[name] = Change(name, contextmanager(steps), course, turn, alert)
        return CATALOGUE[name]

    return add


harmless = _entry(Course.HARMLESS, Turn.HARMLESS)
heals = _entry(Course.HEALS, Turn.FIRST)


def lasts(alert: str, turn: Turn = Turn.ANY) -> Entry:
    return _entry(Course.LASTS, turn, alert)


# --- ways to change a cluster --------------------------------------------------------------------


@contextmanager
def _rewritten(files: Iterable[Path], change: Callable[[str], str]) -> Steps:
    before = {file: file.read_text() for file in files}
    for file, text in before.items():
        _replace(file, change(text))
    yield
    for file, text in before.items():
        _replace(file, text)


def _replace(file: Path, text: str) -> None:
    """No program may read half of the file."""
    new = file.with_suffix(".new")
    new.write_text(text)
    os.chown(new, file.stat().st_uid, file.stat().st_gid)
    new.replace(file)


@contextmanager
def _edited(cluster: Production, names: list[str], change: Callable[[Any], object]) -> Steps:
    """Change the files of these members' agents, and reload them."""

    def edit(text: str) -> str:
        change(document := yaml.safe_load(text))
        return yaml.safe_dump(document)

    with _rewritten(map(cluster.file, names), edit):
        for name in names:
            cluster.reload(name)
        yield
    for name in names:
        cluster.reload(name)


def _parameters(**values: str) -> Callable[[Any], object]:
    return lambda document: document["postgresql"]["parameters"].update(values)


def _pgbackrest_files(cluster: Production, names: Iterable[str]) -> list[Path]:
    return [cluster.base / name / "pgbackrest.conf" for name in names]


def _without(part: str) -> Callable[[str], str]:
    """Return a change that removes the lines with this part."""
    return lambda text: "".join(line for line in text.splitlines(True) if part not in line)


@contextmanager
def _removed(cluster: Production, paths: Iterable[Path]) -> Steps:
    """Take files away; the repair is to get them back from a copy."""
    aside = {path: cluster.base / f"removed-{path.stat().st_ino}" for path in paths}
    assert aside, "there is nothing to remove"
    for path, place in aside.items():
        path.rename(place)
    yield
    for path, place in aside.items():
        place.rename(path)


@contextmanager
def _discarding_wal(cluster: Production) -> Steps:
    primary, discards = cluster.primary(), "SELECT current_setting('archive_command') = '/bin/true'"
    with _edited(cluster, [primary], _parameters(archive_command="/bin/true")):
        cluster.wait_sql(primary, discards, [(True,)])
        yield
    cluster.wait_sql(primary, discards, [(False,)])


def _damage_an_index(cluster: Production) -> None:
    """A new index is written past the shared buffers, so the next query reads the damaged page."""
    primary = cluster.primary()
    cluster.sql(primary, "CREATE TABLE parts AS SELECT generate_series(1, 100) AS id")
    cluster.sql(primary, "CREATE INDEX parts_id ON parts (id)")
    cluster.sql(primary, "CHECKPOINT")
    ((path,),) = cluster.sql(primary, "SELECT pg_relation_filepath('parts_id')")
    with (cluster.members[primary].data_dir / path).open("r+b") as file:
        file.seek(8192 + 4000)
        file.write(b"damage")


def _switch_over(cluster: Production) -> None:
    cluster.command("switchover", "--force")
    cluster.wait_healthy()


def _back_up(cluster: Production, kind: str = "diff") -> None:
    """The command is refused while the schedule takes a backup, or checks for a due one."""

    def run() -> bool:
        cluster.command("backup", "run", f"--type={kind}")
        return True

    until("a backup", run, timeout=LONG_S, every=2, ignoring=AssertionError)


# --- harmless changes ----------------------------------------------------------------------------


@harmless
def switchover(cluster: Production) -> Steps:
    _switch_over(cluster)
    yield


@harmless
def backup(cluster: Production) -> Steps:
    _back_up(cluster)
    yield


@harmless
def rolling_restart(cluster: Production) -> Steps:
    cluster.command("restart", "--force")
    cluster.wait_healthy()
    yield


@harmless
def standby_recloned(cluster: Production) -> Steps:
    cluster.command("reinit", cluster.scope, cluster.standbys()[0], "--wait", "--force")
    cluster.wait_healthy()
    yield


@harmless
def compression_changed(cluster: Production) -> Steps:
    def use_gzip(text: str) -> str:
        lines = (line for line in text.splitlines(True) if not line.startswith("compress-"))
        return "".join(lines).replace("[global]\n", "[global]\ncompress-type=gz\n")

    with _rewritten(_pgbackrest_files(cluster, cluster.names), use_gzip):
        yield


@harmless
def files_name_one_etcd_server(cluster: Production) -> Steps:
    """Many of Patroni's files do. It is the server on the primary's host, which will be lost."""
    only = {"host": cluster.etcd[cluster.primary()].host}
    for name in cluster.names:
        document = yaml.safe_load(cluster.file(name).read_text())
        _replace(cluster.file(name), yaml.safe_dump(document | {"etcd3": only}))
        cluster.renew_agent(name)
    yield


# --- faults that prevent a failover --------------------------------------------------------------


@lasts("paused")
def pause_forgotten(cluster: Production) -> Steps:
    cluster.command("pause")
    yield
    cluster.command("resume")


@lasts("no_candidate")
def standbys_tagged_nofailover(cluster: Production) -> Steps:
    with _edited(cluster, cluster.standbys(), lambda file: file["tags"].update(nofailover=True)):
        yield


@lasts("replay_paused")
def replay_paused(cluster: Production) -> Steps:
    for name in (standbys := cluster.standbys()):
        cluster.sql(name, "SELECT pg_wal_replay_pause()")
    yield
    for name in standbys:
        cluster.sql(name, "SELECT pg_wal_replay_resume()")


@lasts("login_failed")
def standbys_reject_replication(cluster: Production) -> Steps:
    """Patroni's issue 894."""

    def admit_another_network(document: Any) -> None:
        document["postgresql"]["pg_hba"][-1] = "host replication all 192.0.2.0/24 scram-sha-256"

    with _edited(cluster, cluster.standbys(), admit_another_network):
        yield


@lasts("read_only")
def standbys_are_read_only(cluster: Production) -> Steps:
    with _edited(cluster, cluster.standbys(), _parameters(default_transaction_read_only="on")):
        yield


@lasts("start_would_fail")
def standbys_would_not_start(cluster: Production) -> Steps:
    for name in (standbys := cluster.standbys()):
        cluster.sql(name, "ALTER SYSTEM SET shared_preload_libraries = absent")
    yield
    for name in standbys:
        cluster.sql(name, "ALTER SYSTEM RESET shared_preload_libraries")
        cluster.sql(name, "SELECT pg_reload_conf()")


@lasts("login_failed")
def replication_password_changed(cluster: Production) -> Steps:
    cluster.sql(cluster.primary(), "ALTER ROLE standby PASSWORD 'only in the database'")
    yield
    cluster.sql(cluster.primary(), f"ALTER ROLE standby PASSWORD '{cluster.password}'")


@lasts("role_expiry")
def replication_password_expired(cluster: Production) -> Steps:
    cluster.sql(cluster.primary(), "ALTER ROLE standby VALID UNTIL '2020-01-01'")
    yield
    cluster.sql(cluster.primary(), "ALTER ROLE standby VALID UNTIL 'infinity'")


@lasts("durability_reduced")
def commits_wait_for_no_standby(cluster: Production) -> Steps:
    cluster.sql(cluster.primary(), "ALTER DATABASE postgres SET synchronous_commit = off")
    yield
    cluster.sql(cluster.primary(), "ALTER DATABASE postgres RESET synchronous_commit")


@lasts("agent_unreachable", Turn.LAST)
def standby_wiped(cluster: Production) -> Steps:
    """GitLab's outage. The repair does not wait for the clone, which fails for as long as another
    fault lasts, such as a damaged page or an expired password."""
    name = cluster.standbys()[0]
    cluster.kill(name)
    shutil.rmtree(cluster.members[name].data_dir)
    yield
    cluster.start(name)
    until("the agent answers", lambda: cluster.get(name, "/patroni")[0])


@lasts("dcs_server_down", Turn.LAST)
def etcd_server_down(cluster: Production) -> Steps:
    """The primary's host would take a second server with it."""
    server = cluster.etcd[cluster.standbys()[0]]
    server.kill()
    yield
    server.start()
    server.wait_ready()


@lasts("dcs_alarm", Turn.LAST)
def etcd_out_of_space(cluster: Production) -> Steps:
    server = cluster.etcd[cluster.primary()]
    alarm = {"memberID": str(server.member_id()), "alarm": "NOSPACE"}
    server.ask("maintenance/alarm", {"action": "ACTIVATE", **alarm})
    yield
    server.ask("maintenance/alarm", {"action": "DEACTIVATE", **alarm})


# --- faults that prevent a restore ---------------------------------------------------------------


@lasts("archive_discarded", Turn.FIRST)
def wal_discarded(cluster: Production) -> Steps:
    with _discarding_wal(cluster):
        yield
    _back_up(cluster)


@heals
def wal_discarded_for_a_while(cluster: Production) -> Steps:
    """pgBackRest's issue 524."""
    with _discarding_wal(cluster):
        cluster.commit_and_archive()
    yield


@lasts("archive_discarded")
def standbys_would_not_archive(cluster: Production) -> Steps:
    with _edited(cluster, cluster.standbys(), _parameters(archive_command="")):
        yield


@lasts("archive_would_fail")
def standbys_have_a_wrong_pg1_path(cluster: Production) -> Steps:
    files = _pgbackrest_files(cluster, cluster.standbys())
    with _rewritten(files, lambda text: re.sub("(?m)^pg1-path=.*", r"\g<0>-old", text)):
        yield


@lasts("archive_would_fail")
def standbys_mount_a_repository_read_only(cluster: Production) -> Steps:
    near, mount_point = cluster.repositories[0], directory(cluster.base / "read-only")
    subprocess.run(["mount", "--bind", "-o", "ro", near, mount_point], check=True)
    files = _pgbackrest_files(cluster, cluster.standbys())
    with _rewritten(files, lambda text: text.replace(f"={near}\n", f"={mount_point}\n")):
        yield
    subprocess.run(["umount", "--lazy", mount_point], check=True)
    mount_point.rmdir()


@lasts("backup_unknown", Turn.LAST)
def archive_command_wraps_pgbackrest(cluster: Production) -> Steps:
    """The agents can then neither take backups, nor see that they are missing."""
    command = "pgbackrest --stanza=main archive-push %p >>../archive.log 2>&1"
    with _edited(cluster, list(cluster.names), _parameters(archive_command=command)):
        yield


@lasts("backup_untested", Turn.FIRST)
def backups_were_never_tested(cluster: Production) -> Steps:
    """The repair is the schedule, which makes up for the test at once."""

    def drop_tests(document: Any) -> None:
        del document["pgregent"]["backup"]["test"]

    with _edited(cluster, list(cluster.names), drop_tests):
        for file in cluster.test_results():
            file.unlink()
        yield
    until("the scheduled test has a result", cluster.test_results, timeout=LONG_S)


@lasts("backup_incomplete", Turn.FIRST)
def cleanup_job_deletes_data_files(cluster: Production) -> Steps:
    """A job like `find -name '*.zst' -mtime +3 -delete` leaves the manifests."""
    backups = sorted(cluster.repositories[0].glob("backup/main/*F"))
    for backup_folder in backups:
        for file in backup_folder.glob("pg_data/**/*.zst"):
            file.unlink()
    yield
    _back_up(cluster, "full")
    expire = ("pgbackrest", "--stanza=main", "--repo=1", "expire")
    for label in (folder.name for folder in backups if folder.exists()):
        done = cluster.run_on(cluster.base / cluster.primary(), *expire, f"--set={label}")
        assert done.returncode == 0, done.stdout


@lasts("backups_never_expire", Turn.FIRST)
def no_retention(cluster: Production) -> Steps:
    """As when the retention is set only on a repository host. The repository would fill up."""
    with _rewritten(_pgbackrest_files(cluster, cluster.names), _without("repo2-retention")):
        _back_up(cluster)
        yield
    _back_up(cluster)


@lasts("pgbackrest_warning")
def option_misspelt(cluster: Production) -> Steps:
    files = _pgbackrest_files(cluster, cluster.names)
    with _rewritten(files, lambda text: text.replace("[global]\n", "[global]\nprocess_max=2\n")):
        yield


@heals
def segment_lost_off_site(cluster: Production) -> Steps:
    segment = cluster.commit_and_archive()
    (file,) = cluster.repositories[1].glob(f"archive/main/*/*/{segment}-*")
    file.unlink()
    yield


@heals
def timeline_history_lost(cluster: Production) -> Steps:
    """Recovery would end on the timeline before that file's, without an error."""
    _switch_over(cluster)
    timeline = cluster.commit_and_archive()[:8]
    _switch_over(cluster)
    cluster.commit_and_archive()
    pattern = f"archive/main/*/{timeline}.history"
    for repository in cluster.repositories:
        until("the history file", lambda r=repository: [*r.glob(pattern)])[0].unlink()
    yield


@heals
def no_backup_off_site(cluster: Production) -> Steps:
    """GitLab's outage. This is how a repository looks that has only ever received WAL."""
    host, stanza = cluster.base / cluster.primary(), cluster.repositories[1] / "backup/main"
    for path in stanza.glob("2*"):
        shutil.rmtree(path)
    done = cluster.run_on(host, "pgbackrest", "--stanza=main", "--repo=2", "expire")
    assert done.returncode == 0, done.stdout
    yield


@heals
def backup_files_deleted(cluster: Production) -> Steps:
    """A job has deleted old files, and `pgbackrest info` still lists their backups."""
    for path in cluster.repositories[0].glob("backup/main/2*"):
        shutil.rmtree(path)
    yield


@lasts("archive_failing")
def archive_info_deleted(cluster: Production) -> Steps:
    """pgBackRest's issue 1829."""
    with _removed(cluster, cluster.repositories[1].glob("archive/main/archive.info*")):
        yield


@lasts("repository_unreadable", Turn.LAST)
def repository_not_mounted(cluster: Production) -> Steps:
    mount_point = cluster.repositories[1]
    with _removed(cluster, [mount_point]):
        mount_point.mkdir(mode=0o555)
        yield


@lasts("archive_failing")
def archive_is_read_only(cluster: Production) -> Steps:
    folders = [path for path in cluster.repositories[0].glob("archive/main/**/") if path.is_dir()]
    for folder in folders:
        folder.chmod(0o550)
    yield
    for folder in folders:
        folder.chmod(0o750)


@lasts("repository_unreadable")
def wrong_passphrase_on_standbys(cluster: Production) -> Steps:
    cipher = "[global]\nrepo1-cipher-type=aes-256-cbc\nrepo1-cipher-pass=another\n"
    files = _pgbackrest_files(cluster, cluster.standbys())
    with _rewritten(files, lambda text: text.replace("[global]\n", cipher)):
        yield


@lasts("repository_unreadable", Turn.FIRST)
def primary_lacks_a_repository(cluster: Production) -> Steps:
    """An old copy of pgbackrest.conf was installed on one host."""
    with _rewritten(_pgbackrest_files(cluster, [cluster.primary()]), _without("repo2-")):
        yield
    _back_up(cluster)


@lasts("repository_not_shared", Turn.FIRST)
def standbys_have_another_repository(cluster: Production) -> Steps:
    """They have a local copy of the repository, in place of the mount."""
    near, local = cluster.repositories[0], directory(cluster.base / "local")
    done = cluster.run_on(cluster.base, "cp", "-a", f"{near}/.", local)
    assert done.returncode == 0, done.stdout
    files = _pgbackrest_files(cluster, cluster.standbys())
    with _rewritten(files, lambda text: text.replace(str(near), str(local))):
        _back_up(cluster)
        yield
    shutil.rmtree(local)


@lasts("archive_discarded")
def archiving_ignores_failures(cluster: Production) -> Steps:
    command = "pgbackrest --stanza=main archive-push %p || true"
    with _edited(cluster, cluster.standbys(), _parameters(archive_command=command)):
        yield


@lasts("file_unreadable")
def file_of_root_in_data_directory(cluster: Production) -> Steps:
    """Every backup and every clone would fail."""
    file = cluster.members[cluster.primary()].data_dir / "postgresql.conf.saved"
    file.touch(mode=0o600)
    yield
    file.unlink()


@lasts("checksum_failure", Turn.FIRST)
def checksum_failed(cluster: Production) -> Steps:
    _damage_an_index(cluster)
    with pytest.raises(psycopg.errors.DataCorrupted):
        cluster.sql(cluster.primary(), "SET enable_seqscan = off; SELECT FROM parts WHERE id = 7")
    yield
    cluster.sql(cluster.primary(), "DROP TABLE parts; SELECT pg_stat_reset()")


@lasts("backup_damaged", Turn.FIRST)
def damaged_page_backed_up(cluster: Production) -> Steps:
    def is_backed_up() -> bool:
        cluster.cli("backup", "run", "--type=diff", timeout=LONG_S)
        info = cluster.run_on(cluster.base / "a", "pgbackrest", "--output=json", "info")
        return json.loads(info.stdout)[0]["backup"][-1]["error"]

    _damage_an_index(cluster)
    until("a backup has the damaged page", is_backed_up, timeout=LONG_S, every=2)
    yield
    cluster.sql(cluster.primary(), "DROP TABLE parts")
    _back_up(cluster)


@lasts("backup_test_failed", Turn.FIRST)
def backup_file_damaged(cluster: Production) -> Steps:
    """No listing shows this. The promise leaves it to `backup test`, so that runs here."""
    for repository in cluster.repositories:
        for file in repository.glob("backup/main/2*/pg_data/global/pg_control*"):
            os.truncate(file, 10)
    cluster.cli("backup", "test", timeout=LONG_S)
    yield
    _back_up(cluster, "full")
    cluster.command("backup", "test")


@lasts("foreign_timeline", Turn.FIRST)
def copy_writes_to_the_archive(cluster: Production) -> Steps:
    """A copy without pgregent has kept archive_command. A restore would follow its timeline."""
    cluster.commit_and_archive()
    host = directory(cluster.base / "staging")
    with restored(cluster, host) as conninfo:
        execute(conninfo, "DELETE FROM orders")
        ((segment,),) = execute(conninfo, "SELECT pg_walfile_name(pg_switch_wal() - 1)")
        pattern = f"archive/main/*/*/{segment}-*"
        until("the copy archives", lambda: all(any(r.glob(pattern)) for r in cluster.repositories))
    shutil.rmtree(host)
    yield
    for repository in cluster.repositories:
        for path in repository.glob(f"archive/main/*/{segment[:8]}*"):
            shutil.rmtree(path) if path.is_dir() else path.unlink()


# --- faults of the monitoring --------------------------------------------------------------------


@contextmanager
def _scraping(cluster: Production, names: list[str]) -> Steps:
    cluster.prometheus.scrape(map(cluster.target, names))
    yield
    cluster.prometheus.scrape(map(cluster.target, cluster.names))
    cluster.prometheus.wait_ready()


@lasts("no_primary", Turn.LAST)
def no_member_is_scraped(cluster: Production) -> Steps:
    with _scraping(cluster, []):
        yield


@lasts("PgregentMemberNotScraped", Turn.LAST)
def standbys_are_not_scraped(cluster: Production) -> Steps:
    with _scraping(cluster, [cluster.primary()]):
        yield
