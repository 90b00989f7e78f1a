"""What a survey, and the choice of a backup, read from a repository and from the member."""

import os
import shutil
import time
from dataclasses import replace
from pathlib import Path
from typing import Any
from unittest.mock import AsyncMock, Mock

import pytest

from pgregent.common.ports.replica_methods import ReplicaMethod
from pgregent.common.utilities.timeline_history import STUB, history_name
from pgregent.common.utilities.wal_names import segment_name
from pgregent.core.errors import Refused, Unavailable
from pgregent.core.types.backup_status import BackupStatus
from pgregent.member.server.archive import saved_state
from pgregent.member.server.archive.own_history import own_history
from pgregent.member.server.archive.saved_state import ArchiveState
from pgregent.member.server.datadir import backup_check, replica_backup
from pgregent.member.server.datadir.replica_backup import NO_PRIMARY, NoUsableBackup
from pgregent.operations.backups import runs, take
from pgregent.operations.backups.decisions import backup_plan
from pgregent.postgres.pgbackrest import completeness, survey
from pgregent.postgres.pgbackrest.calls import Call
from pgregent.postgres.pgbackrest.decisions import usable
from pgregent.postgres.pgbackrest.decisions.stanzas import (
    ListedBackup,
    Stanza,
    StanzaRepository,
    StoredBackup,
)
from pgregent.postgres.pgbackrest.decisions.usable import Assessment, OwnHistory
from pgregent.postgres.pgbackrest.stanza import require_call
from pgregent.postgres.pgbackrest.survey import Surveyor
from tests.operations.backups.decisions.facts import SIZE, forked_at
from tests.operations.backups.restore.files import member_in, write
from tests.postgres.pgbackrest.decisions.usable_helpers import CLUSTER, cluster, taken
from tests.rigs.postgresql.members import SMALL, Members, run
from tests.rigs.postgresql.segments import SEGMENT_SIZE
from tests.rigs.refusals import refused

pytestmark = [pytest.mark.slow, pytest.mark.needs("pgbackrest")]
OURS = replace(CLUSTER, archives=("18-1",))
FORMER = replace(CLUSTER, number=0, system_id="9", archives=("17-0",))


class Repository:
    """Has only the names and sizes of files, which the real pgBackRest lists."""

    def __init__(self, folder: Path) -> None:
        self.root = folder / "repository"
        self.call = ("pgbackrest", "--no-config", f"--repo1-path={self.root}", "--stanza=main")
        command = " ".join((*self.call, "archive-push %p"))
        self.config = member_in(folder, parameters={"archive_command": command})
        self.repository = StanzaRepository(key=1, clusters=(FORMER, OURS))
        self.stanza = Stanza(name="main", repositories=(self.repository,))
        self.archive = self.root / "archive/main/18-1"
        self.surveyor = Surveyor()
        # None of this concerns the present cluster.
        former = {history_name(50): forked_at(1).decode(), f"{1:08X}{0:08X}/{1:08X}{30:016X}-0": ""}
        write(self.root / "archive/main/17-0", former)
        write(self.archive, {"ABCDEF12": "", "notes-of-16-char": ""})

    def back_up(self, backup: ListedBackup, *references: str) -> ListedBackup:
        write(self.files_of(backup), {"backup.manifest": "", "pg_data/rows": "12345"})
        backup = replace(backup, cluster=OURS, own_bytes=5, references=references)
        self.stanza = replace(self.stanza, listed=(*self.stanza.listed, backup))
        return backup

    def files_of(self, backup: ListedBackup) -> Path:
        return self.root / "backup/main" / backup.stored.label

    def damage(self, backup: ListedBackup) -> None:
        write(self.files_of(backup), {"pg_data/rows": "1"})

    def push(self, *numbers: int, timeline: int = 1) -> None:
        names = (segment_name(timeline, number, SIZE) for number in numbers)
        write(self.archive, {f"{name[:16]}/{name}-{'0' * 40}": "" for name in names})

    def push_history(self, timeline: int, content: bytes) -> None:
        (self.archive / history_name(timeline)).write_bytes(content)

    async def assess(self, own: OwnHistory, max_age: float = 0.0) -> Assessment:
        [found] = await self.surveyor.survey(self.config, self.stanza, own, max_age=max_age)
        return found

    async def newest_usable(self, own: OwnHistory, max_age: float = 0.0) -> str:
        found = await self.assess(own, max_age)
        assert not found.error
        return found.usable.label if found.usable else ""

    async def chosen(self, *options: str) -> str:
        method = ReplicaMethod(name="r", command=(*self.call, *options, "restore"))
        found = await replica_backup.choose(self.config, method, self.stanza, NO_PRIMARY)
        return found.stored.label


@pytest.fixture
def repository(tmp_path: Path) -> Repository:
    return Repository(tmp_path)


class Calls:
    """Records each call of the real pgBackRest."""

    def __init__(self, folder: Path, monkeypatch: pytest.MonkeyPatch) -> None:
        self._file = folder / "calls"
        script = f'#!/bin/sh\necho "$*" >> {self._file}\nexec {shutil.which("pgbackrest")} "$@"\n'
        write(folder, {"calls": "", "pgbackrest": script})
        (folder / "pgbackrest").chmod(0o755)
        monkeypatch.setenv("PATH", f"{folder}:{os.environ['PATH']}")

    def take(self) -> list[str]:
        """Return the calls since the last time."""
        found = self._file.read_text().splitlines()
        self._file.write_text("")
        return found

    def take_listed(self) -> list[str]:
        """Return the labels of the backups that were listed singly since the last time."""
        return [label for line in self.take() if (label := line.partition("backup/main/")[2])]


@pytest.fixture
def calls(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Calls:
    return Calls(tmp_path / "recorded", monkeypatch)


async def test_without_a_backup_only_a_foreign_timeline_is_found(repository: Repository) -> None:
    repository.push(1, 2)
    found = await repository.assess(cluster(3))
    assert not (found.error or found.usable or found.gap or found.foreign_timeline)
    repository.push(2, timeline=3)
    assert (await repository.assess(cluster(3))).foreign_timeline == 3


async def test_a_foreign_timeline_is_found_below_placeholders(repository: Repository) -> None:
    for timeline, content in {2: forked_at(1), 3: forked_at(2), 4: STUB}.items():
        repository.push_history(timeline, content)
    assert (await repository.assess(cluster(3))).foreign_timeline == 3


async def test_a_backup_needs_its_wal_and_the_clusters_history_file(repository: Repository) -> None:
    """The WAL continues in a second directory."""
    own = cluster(258, timeline=2, fork=256)
    repository.back_up(taken(254))
    repository.push(254, 255)
    repository.push(256, timeline=2)
    assert (await repository.assess(own)).gap == segment_name(2, 257, SIZE)
    repository.push(257, timeline=2)
    assert (await repository.assess(own)).gap == history_name(2)
    repository.push_history(2, forked_at(255))
    assert (await repository.assess(own)).wrong_history == 2
    repository.push_history(2, forked_at(256))
    assert await repository.newest_usable(own) == "254"


async def test_each_backup_that_the_newest_needs_is_checked(repository: Repository) -> None:
    repository.push(1, 2, 3, 4)
    old, _ = repository.back_up(taken(1)), repository.back_up(taken(2))
    needed = repository.back_up(taken(3, "incr"), "2")
    repository.back_up(taken(4, "incr"), "2", "3")
    assert await repository.newest_usable(cluster(5)) == "4"
    repository.damage(old)
    repository.damage(needed)
    assert await repository.newest_usable(cluster(5)) == "2"
    repository.push(5)
    repository.back_up(taken(5))
    assert (await repository.assess(cluster(6))).incomplete == ["1", "3"]
    shutil.rmtree(repository.files_of(old))
    found = await repository.assess(cluster(6))
    assert found.incomplete == ["3"] and [one.label for one in found.own] == ["2", "5"]


async def test_only_the_backups_that_count_are_listed(repository: Repository) -> None:
    repository.push(1, 2, 3, 4)
    repository.damage(full := repository.back_up(taken(1)))
    repository.damage(repository.back_up(taken(2, "incr"), "1"))
    repository.damage(repository.back_up(taken(3, timeline=7)))
    repository.back_up(taken(4))
    assert (await repository.assess(cluster(5))).incomplete == [full.stored.label]
    repository.surveyor = Surveyor(only_newest=True)
    assert (await repository.assess(cluster(5))).incomplete == []


async def test_the_newest_full_backup_is_listed_even_if_it_is_unusable(
    repository: Repository,
) -> None:
    """pgBackRest would base a differential backup on it."""
    repository.push(1, 2)
    repository.back_up(taken(1))
    repository.damage(repository.back_up(taken(2, damaged=True)))
    repository.surveyor = Surveyor(only_newest=True)
    assert backup_plan.effective_type(await repository.assess(cluster(3)), "diff") == "full"


async def run_backup(repository: Repository, number: int, kind: str, **retention: str) -> str:
    """Return the count of full backups that the expiry keeps; empty if there is no expiry. The
    repository has only names and sizes, so the backup and the expiry are not real."""
    fulls = [one.stored.label for one in repository.stanza.listed if one.stored.type == "full"]

    async def take_backup(*_: object, **__: object) -> tuple[StoredBackup, dict[str, str]]:
        references = () if kind == "full" else fulls[-1:]
        return repository.back_up(taken(number, kind), *references).stored, retention

    with pytest.MonkeyPatch.context() as patch:
        for module in (runs, take):
            patch.setattr(module, "own_history", AsyncMock(return_value=cluster(number + 1)))
        for name in ("prepare_stanza", "read_own_stanza"):
            patch.setattr(take, name, AsyncMock(side_effect=lambda *_: repository.stanza))
        patch.setattr(take, "take_backup", take_backup)
        patch.setattr(Call, "expire", expire := AsyncMock())
        node = Mock(backups=BackupStatus())
        taker = runs.BackupRuns(node, Mock(config=repository.config), AsyncMock(), lambda _: "")
        await taker.take(kind, print)
    return expire.call_args.args[1]["full"] if expire.called else ""


async def test_an_expiry_checks_older_full_backups_until_enough_are_sound(
    repository: Repository, calls: Calls
) -> None:
    repository.push(*range(1, 7))
    backups = [repository.back_up(taken(number)) for number in range(1, 6)]
    for backup in backups[3:]:
        repository.damage(backup)
    assert await run_backup(repository, 6, "full", full="2") == "4"
    for_choice, for_expiry = ["5", "4", "3"], ["5", "6", "4", "3"]
    assert calls.take_listed() == for_choice + for_expiry


async def test_nothing_expires_after_a_backup_that_is_not_usable(repository: Repository) -> None:
    repository.push(1)
    repository.back_up(taken(1))
    assert await run_backup(repository, 2, "full", full="1") == ""


@pytest.mark.parametrize("retention", [{"full": "3"}, {"full": "1", "full-type": "time"}])
async def test_no_older_backup_is_listed_if_the_expiry_does_not_depend_on_it(
    repository: Repository, calls: Calls, retention: dict[str, str]
) -> None:
    repository.push(1, 2, 3, 4)
    for number in (1, 2, 3):
        repository.back_up(taken(number))
    assert await run_backup(repository, 4, "diff", **retention) == retention["full"]
    assert calls.take_listed() == ["3", "3", "4"]


async def flaws_of_all(repository: Repository, own: OwnHistory) -> dict[str, str]:
    stanza = repository.stanza
    found = await survey.whole_contents(
        repository.config, stanza, repository.repository, own, print
    )
    flaws = {one.stored.label: usable.flaw_of(one, own, found) for one in stanza.listed}
    return {label: flaw for label, flaw in flaws.items() if flaw}


async def test_the_number_of_calls_does_not_grow_with_the_backups(
    tmp_path: Path, calls: Calls
) -> None:
    async def count_calls(size: int) -> list[int]:
        repository = Repository(tmp_path / str(size))
        repository.push(*range(1, size + 3))
        backups = [repository.back_up(taken(number)) for number in range(1, size + 1)]
        repository.damage(backups[0])
        assert await flaws_of_all(repository, cluster(size + 1)) == {"1": usable.LOST}
        counts = [len(calls.take())]
        assert await run_backup(repository, size + 1, "diff", full=str(size)) == str(size)
        counts.append(len(calls.take()))
        assert await run_backup(repository, size + 2, "full", full=str(size)) == str(size)
        return [*counts, len(calls.take())]

    assert await count_calls(6) == await count_calls(60) == [3, 8, 8]


async def test_a_listing_of_the_stanza_judges_like_those_of_single_backups(
    repository: Repository, tmp_path: Path
) -> None:
    repository.push(*range(1, 8))
    _, cut, gone, bare, moved, _ = [repository.back_up(taken(n)) for n in range(1, 7)]
    repository.back_up(taken(7, "diff"), "2")
    repository.damage(cut)
    shutil.rmtree(repository.files_of(gone))
    (repository.files_of(bare) / "backup.manifest").unlink()
    repository.files_of(moved).symlink_to(repository.files_of(moved).rename(tmp_path / "moved"))
    (repository.root / "backup/main/latest").symlink_to("7")
    write(repository.root / "backup/main", {"backup.info": "", "20/pg_data/running": "12345"})
    assert await flaws_of_all(repository, cluster(8)) == dict.fromkeys("2347", usable.LOST)


async def test_a_failed_listing_of_the_stanza_is_repeated_for_each_backup(
    repository: Repository, calls: Calls, tmp_path: Path
) -> None:
    def fail_for(path: str) -> None:
        program = tmp_path / "recorded/pgbackrest"
        failure = f'case "$*" in *{path}) echo unreadable >&2; exit 53;; esac\nexec '
        program.write_text(program.read_text().replace("exec ", failure))

    repository.push(*range(1, 7))
    backups = [repository.back_up(taken(number)) for number in range(1, 7)]
    repository.damage(backups[1])
    fail_for("backup/main")
    assert await flaws_of_all(repository, cluster(7)) == {"2": usable.LOST}
    assert calls.take_listed() == list("123456")
    fail_for("backup/main/4")
    with refused("", "unreadable"):
        await flaws_of_all(repository, cluster(7))


async def test_a_listing_without_output_is_no_result(
    repository: Repository, calls: Calls, tmp_path: Path
) -> None:
    backup = repository.back_up(taken(1))
    (tmp_path / "recorded/pgbackrest").write_text("#!/bin/sh\n")
    with refused("", "incomplete"):
        await completeness.check_files(require_call(repository.config), repository.stanza, [backup])


async def test_a_listing_ends_if_its_reader_does_not_start(
    repository: Repository, monkeypatch: pytest.MonkeyPatch
) -> None:
    repository.back_up(taken(1))
    monkeypatch.setattr("sys.executable", "/bin/false")
    assert "could not list" in (await repository.assess(cluster(2))).error


@pytest.mark.parametrize("count", [2, 6])
async def test_judging_all_backups_shows_progress(repository: Repository, count: int) -> None:
    for number in range(count):
        repository.back_up(taken(number))
    steps: list[str] = []
    await survey.whole_contents(
        repository.config, repository.stanza, repository.repository, cluster(3), steps.append
    )
    assert len(set(steps)) == count


@pytest.mark.parametrize("before_changes", [True, False])
async def test_a_slow_listing_is_repeated_only_before_changes(
    repository: Repository, monkeypatch: pytest.MonkeyPatch, before_changes: bool
) -> None:
    monkeypatch.setattr(completeness, "_CHEAP_S", 0.0)
    monkeypatch.setattr(completeness, "_PAUSE_FACTOR", 1e9)
    if before_changes:
        repository.surveyor = Surveyor(before_changes=True)
    repository.push(1)
    backup = repository.back_up(taken(1))
    began = time.monotonic()
    assert await repository.newest_usable(cluster(2)) == "1"
    assert began < repository.surveyor.progress_at < time.monotonic()
    repository.damage(backup)
    assert await repository.newest_usable(cluster(2)) == ("" if before_changes else "1")


async def test_a_recent_result_does_not_serve_after_new_wal(repository: Repository) -> None:
    repository.push(1)
    repository.back_up(taken(1))
    assert await repository.newest_usable(cluster(2), max_age=3600) == "1"
    assert await repository.newest_usable(cluster(3), max_age=3600) == ""


async def test_a_repository_that_cannot_be_read_does_not_hide_the_others(
    repository: Repository,
) -> None:
    repository.push(1)
    repository.back_up(taken(1))
    unmounted, unknown = StanzaRepository(key=2, clusters=()), replace(repository.repository, key=3)
    stanza = replace(repository.stanza, repositories=(unmounted, unknown, repository.repository))
    second, third, first = await Surveyor().survey(repository.config, stanza, cluster(2))
    assert "not mounted" in second.error and third.error and first.usable


async def test_a_whole_listing_lets_each_backup_be_judged(repository: Repository) -> None:
    repository.back_up(taken(0, timeline=7))
    backups = [
        repository.back_up(taken(n, timeline=t)) for n, t in ((1, 1), (3, 2), (4, 2), (29, 2))
    ]
    repository.damage(backups[2])
    repository.push(1)
    repository.push(*range(2, 30), timeline=2)

    async def flaws(own: OwnHistory) -> list[str]:
        found = await survey.whole_contents(
            repository.config, repository.stanza, repository.repository, own, print
        )
        assert set(found.histories) == {2} and found.names.timelines
        return [usable.flaw_of(backup, own, found) for backup in backups]

    repository.push_history(2, forked_at(2))
    assert await flaws(cluster(30, timeline=2, fork=2)) == ["", "", usable.LOST, ""]
    assert (await flaws(cluster(31, timeline=2, fork=2)))[3] == usable.GAP
    repository.push_history(2, forked_at(1))
    assert (await flaws(cluster(30, timeline=2, fork=2)))[0] == usable.WRONG_HISTORY


async def test_a_method_gets_the_backup_that_it_names_if_that_is_usable(
    repository: Repository,
) -> None:
    repository.push(1, 2, 3)
    full = repository.back_up(taken(1))
    repository.back_up(taken(2, "incr"), "1")
    repository.back_up(taken(3))
    assert await repository.chosen() == await repository.chosen("--set=latest") == "3"
    assert await repository.chosen("--set=2") == "2"
    with pytest.raises(NoUsableBackup, match="has no backup 8"):
        await repository.chosen("--set=8")
    repository.damage(full)
    with pytest.raises(NoUsableBackup, match=r"2 is not usable \(its files are missing"):
        await repository.chosen("--set=2")


async def test_a_named_backup_is_not_replaced_by_the_one_that_it_builds_on(
    repository: Repository,
) -> None:
    repository.push(1, 2)
    repository.back_up(taken(1))
    repository.damage(repository.back_up(taken(2, "incr"), "1"))
    assert await repository.chosen() == "1"
    with pytest.raises(NoUsableBackup):
        await repository.chosen("--set=2")


def test_a_silent_repository_is_not_blamed_on_the_primary() -> None:
    with pytest.raises(Refused, match="does not respond"), replica_backup.reading_repository():
        raise Unavailable("pgbackrest", "no answer")


def test_only_a_member_without_a_restore_command_gets_that_of_its_method(
    repository: Repository,
) -> None:
    def command(own: str, *method: str) -> str:
        config = replace(repository.config, restore_command=own)
        given = ReplicaMethod(name="r", command=method)
        return replica_backup.spare_restore_command(config, given)

    assert (
        command("", *repository.call, "restore")
        == require_call(repository.config).restore_command()
    )
    assert command("own", *repository.call, "restore") == ""
    assert command("", "my-script") == ""


@pytest.mark.parametrize("mode", ["on", "off"])
async def test_only_wal_that_is_known_to_be_archived_is_required(
    members: Members, mode: str
) -> None:
    parameters = {**SMALL, "archive_mode": mode, "archive_command": "true"}
    server = await members.add("n1", postgresql={"parameters": parameters})
    await members.start_primary(server)
    await run(server, *["SELECT pg_create_restore_point('a'), pg_switch_wal()"] * 3, "CHECKPOINT")
    config, control = server.config, server.config.control_data()
    own, end = control.system_identifier, control.checkpoint_lsn // SEGMENT_SIZE

    async def required(is_primary: bool, **notes: int) -> int:
        saved_state.write(config.state_dir, replace(ArchiveState(system_id=own), **notes))
        found = await own_history(config, str(own), is_primary=is_primary)
        assert found.has_archived_histories == ("history" in notes)
        return found.archived_below

    assert await required(True, watermark=2, history=1) == (2 if mode == "on" else end)
    assert await required(True, watermark=99) == end
    assert await required(False, watermark=99) == 99
    assert await required(False, watermark=2, guessed=True) == 0
    assert await required(False, watermark=2, system_id=own + 1) == 0


async def test_without_a_primary_the_history_comes_from_the_archive(repository: Repository) -> None:
    """The newest backup is damaged, and the one before is from before a failover."""
    repository.push(1)
    repository.push(2, 3, timeline=2)
    repository.push_history(2, forked_at(2))
    repository.back_up(taken(1))
    repository.damage(repository.back_up(taken(3, timeline=2)))
    assert await repository.chosen() == "1"


def test_the_chosen_backup_replaces_the_one_that_a_method_names() -> None:
    method = ReplicaMethod(name="r", command=("pgbackrest", "--set=latest", "--delta", "restore"))
    named = replica_backup.with_backup(method, taken(3)).command
    assert named == ("pgbackrest", "--repo=1", "--set=3", "--delta", "restore")


@pytest.mark.parametrize(
    ("options", "is_named"),
    [
        (["--type=none"], True),
        (["--type=immediate"], False),
        (["--type", "immediate"], False),
        (["--type=time", "--target=monday"], False),
    ],
)
async def test_a_method_that_ends_recovery_early_chooses_its_backup_itself(
    repository: Repository, monkeypatch: pytest.MonkeyPatch, options: list[str], is_named: bool
) -> None:
    async def listing(*_: object) -> Stanza:
        return repository.stanza

    monkeypatch.setattr(replica_backup, "read_stanza", listing)
    repository.push(1)
    repository.back_up(taken(1))
    method = ReplicaMethod(name="r", command=(*repository.call, *options, "restore"))
    found = await backup_check.choose_backup(repository.config, method, NO_PRIMARY, repository.root)
    assert ("--set=1" in found.command) if is_named else (found == method)


async def test_a_refusal_names_the_flaws_of_the_best_and_of_the_newest_backup(
    repository: Repository,
) -> None:
    repository.push(3)
    repository.back_up(taken(1))
    with pytest.raises(NoUsableBackup, match=r"^[^,]*1 is not usable \([^,]*gap after it\)$"):
        await repository.chosen()
    repository.damage(repository.back_up(taken(3)))
    with pytest.raises(NoUsableBackup, match=r"gap after it\).* 3 \(its files are missing"):
        await repository.chosen()


async def test_a_backup_of_another_cluster_is_refused_as_that(repository: Repository) -> None:
    repository.push(2)
    former = taken(1)
    repository.back_up(replace(former, stored=replace(former.stored, system_id="9")))
    repository.back_up(taken(2))
    with refused("other_cluster"):
        await repository.chosen("--set=1")


@pytest.mark.parametrize("own", [(), ("--checksum-page-error",)])
async def test_a_version_that_refuses_damaged_pages_is_overruled_unless_the_method_decides(
    repository: Repository, tmp_path: Path, own: tuple[str, ...]
) -> None:
    program = write(tmp_path, {"pgbackrest": "#!/bin/sh\necho '  --checksum-page-error  refuse'"})
    (program / "pgbackrest").chmod(0o755)
    method = ReplicaMethod(name="r", command=(f"{program}/pgbackrest", *own, "restore"))
    found = await replica_backup.accepting_damaged_pages(repository.config, method)
    assert found.command == (*method.command, *(() if own else ("--no-checksum-page-error",)))


async def test_an_expired_backup_leaves_no_result_for_a_later_one_with_its_label(
    repository: Repository, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(completeness, "_CHEAP_S", 0.0)
    monkeypatch.setattr(completeness, "_PAUSE_FACTOR", 1e9)
    repository.push(1)
    repository.damage(repository.back_up(taken(1)))
    assert await repository.newest_usable(cluster(2)) == ""
    repository.stanza = replace(repository.stanza, listed=())
    await repository.assess(cluster(2))
    repository.back_up(taken(1))
    assert await repository.newest_usable(cluster(2)) == "1"


async def test_no_history_file_below_the_highest_foreign_one_is_read(
    repository: Repository,
) -> None:
    (repository.archive / history_name(2)).mkdir()  # pgBackRest could not read it.
    repository.push_history(3, forked_at(2))
    found = await repository.assess(cluster(3))
    assert not found.error and found.foreign_timeline == 3


async def test_the_wal_of_a_former_cluster_fills_no_gap(repository: Repository) -> None:
    repository.push(29)
    backup, own = repository.back_up(taken(29)), cluster(31)
    found = await survey.whole_contents(
        repository.config, repository.stanza, repository.repository, own, print
    )
    assert usable.flaw_of(backup, own, found) == usable.GAP


async def test_without_a_primary_the_backup_of_a_stopped_server_is_passed_over(
    repository: Repository,
) -> None:
    repository.push(1)
    repository.back_up(taken(1))
    repository.back_up(replace(taken(2), wal=None))
    assert await repository.chosen() == "1"


async def test_a_choice_lists_neither_older_backups_nor_their_wal(
    repository: Repository, calls: Calls
) -> None:
    for number in (7, 300):
        repository.push(number)
        repository.back_up(taken(number))
    assert await repository.chosen() == "300"
    old = ("backup/main/7", segment_name(1, 7, SIZE)[:16])
    asked = " ".join(calls.take())
    assert "backup/main/300" in asked and not any(one in asked for one in old)


async def test_a_choice_lists_a_long_chain_of_backups_in_one_call(
    repository: Repository, calls: Calls
) -> None:
    repository.push(*range(1, 9))
    labels: list[str] = []
    for number in range(1, 9):
        backup = taken(number, "incr" if labels else "full")
        labels.append(repository.back_up(backup, *labels).stored.label)
    assert await repository.chosen() == "8"
    assert sum("backup/main" in line for line in calls.take()) == 1


async def test_a_survey_does_not_seem_to_hang_while_it_lists_a_large_backup(
    repository: Repository, monkeypatch: pytest.MonkeyPatch
) -> None:
    allowed, real = list[float](), Call.measure_backups

    async def noting(*arguments: Any) -> None:
        allowed.append(repository.surveyor.progress_at - time.monotonic())
        await real(*arguments)

    monkeypatch.setattr(Call, "measure_backups", noting)
    repository.back_up(taken(1))
    await repository.assess(cluster(1))
    assert min(allowed) > survey.TIMEOUT_S


async def test_many_backups_are_listed_in_turn_and_the_newest_each_time(
    repository: Repository, calls: Calls, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(completeness, "IN_TURN", 2)
    monkeypatch.setattr(completeness, "_CHEAP_S", float("inf"))
    repository.push(*range(1, 8))
    *older, newest = (repository.back_up(taken(number)) for number in range(1, 8))
    await repository.assess(cluster(8))
    assert len(calls.take_listed()) == 7
    repository.damage(older[-1])
    for expected in ([], [], ["6"]):
        assert (await repository.assess(cluster(8))).incomplete == expected
        listed = calls.take_listed()
        assert len(listed) == 3 and "7" in listed
    repository.damage(newest)
    found = await repository.assess(cluster(8))
    assert found.incomplete == ["6", "7"] and found.usable and found.usable.label == "5"
