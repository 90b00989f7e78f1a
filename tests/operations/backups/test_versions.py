"""The schedule, the test, a restore and the archive's owner work with each version of pgBackRest
that the manual names, in each kind of repository, and with documented options only."""

import re
import shutil
import subprocess
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path

import pytest

from tests.operations.backups.object_store import delete_object, object_store
from tests.operations.backups.repository_host import repository_host
from tests.operations.backups.sites import LONG_S, Site
from tests.rigs import unstable
from tests.rigs.cluster.plain import as_servers_user, own
from tests.rigs.places import make_directory
from tests.rigs.waiting import until

pytestmark = [pytest.mark.postgresql(15), pytest.mark.needs("pgbackrest", "newest")]
YEARLY = "0 0 1 7 *"
SUITES = {"installed": "", "debian-13": "trixie", "newest": "sid"}
LAYOUTS = {
    "directory": (),
    "s3": pytest.mark.needs("seaweedfs", "micromamba", "openssl"),
    "repository-host": pytest.mark.needs("openssl"),
}
WITHOUT_SCHEDULE = ("installed", "repository-host")
"""Version 2.45 backs up only on the repository host itself."""
WITH_SCHEDULE = [
    pytest.param(version, layout, marks=needs)
    for version in SUITES
    for layout, needs in LAYOUTS.items()
    if (version, layout) != WITHOUT_SCHEDULE
]
ABOUT_BACKUPS = re.compile("backup|repository|archive|foreign|work_failing")


def _unpacked(suite: str) -> Path:
    files = ["usr/bin/pgbackrest"]
    folder = unstable.unpacked(f"pgbackrest-{suite}", ["pgbackrest"], "bin", files, [suite])
    return folder / "pgbackrest"


class Program:
    """The pgBackRest of one of Debian's suites, behind a script that records each call."""

    def __init__(self, suite: str, place: Path) -> None:
        self.real = str(_unpacked(suite) if suite else shutil.which("pgbackrest"))
        self.path = place / "pgbackrest"
        self._calls = place / "calls"
        self.path.write_text(f'#!/bin/sh\necho "$*" >> {self._calls}\nexec {self.real} "$@"\n')
        self.path.chmod(0o755)

    def _help(self, *words: str) -> str:
        return subprocess.check_output([self.real, "help", *words], text=True)

    def undocumented(self) -> set[str]:
        """Return the commands and options that were used although `help` does not list them."""
        commands = set(re.findall(r"^    (\S+) ", self._help(), re.MULTILINE)) - {"pgbackrest"}
        helps = {command: self._help(command) for command in commands}
        found: set[str] = set()
        for words in map(str.split, set(self._calls.read_text().splitlines())):
            command = next(word for word in words if not word.startswith("--"))
            names = re.findall(r" --(?:no-|reset-)?([\w-]+)", " " + " ".join(words))
            names = [re.sub(r"^(repo|pg)\d", r"\1", name) for name in names]
            unlisted = (name for name in names if f" --{name} " not in helps.get(command, ""))
            found |= {f"{command} --{name}" for name in unlisted if command != "help"}
        return found


@dataclass(frozen=True, slots=True, kw_only=True)
class Setting:
    original: Site
    successor: Site
    program: Program
    delete: Callable[[str], None]
    """Deletes a file in the repository."""


@pytest.fixture
def setting(bin_dir: Path, version: str, layout: str) -> Iterator[Setting]:
    place = make_directory("pgregent-repository-")
    repository = place / "repository"
    repository.mkdir()
    for folder in (place, repository):
        own(folder)
    program = Program(SUITES[version], place)
    with ExitStack() as stack:
        sites = [stack.enter_context(Site(bin_dir, repository, str(program.path))) for _ in "ab"]
        options: dict[str, object] = {**sites[0].options, "process_max": 2}
        options["spool-path"] = place / "spool"
        if layout == "s3":
            options |= stack.enter_context(object_store(place / "s3"))
            options |= {"repo1-storage-verify-tls": "n", "repo1-path": "/main"}
            options |= {"repo1-cipher-type": "aes-256-cbc", "repo1-cipher-pass": "secret"}
        elif layout == "repository-host":
            del options["repo1-path"], options["repo1-retention-full"]
            options |= stack.enter_context(repository_host(program.real, place, repository))
        for site in sites:
            site.options = dict(options)

        def delete(path: str) -> None:
            if layout == "s3":
                delete_object(place / "s3", f"main/{path}")
            else:
                (repository / path).unlink()

        yield Setting(original=sites[0], successor=sites[1], program=program, delete=delete)
    shutil.rmtree(place)


def expect(site: Site, *kinds: str) -> None:
    """Wait until these are the findings about backups, besides the one for the misspelt option."""

    def has_them() -> bool:
        found = set(filter(ABOUT_BACKUPS.search, site.findings())) - {"backup_untested"}
        assert found == set(kinds), found
        return "pgbackrest_warning" in site.findings()

    until(f"the findings {kinds}", has_them, timeout=LONG_S, every=2, ignoring=AssertionError)


def back_up_on_the_repository_host(site: Site) -> None:
    """That host is this machine, so the operator's backup goes to the directory."""
    lines = (site.base / "a/pgbackrest.conf").read_text().splitlines()
    direct = site.base / "a/direct.conf"
    direct.write_text("\n".join(line for line in lines if not line.startswith("repo1-host")))
    call = [*as_servers_user(), site.program, f"--config={direct}", "--stanza=main"]
    call.append(f"--repo1-path={site.repository}")
    subprocess.run([*call, "stanza-create"], cwd="/", check=True)
    subprocess.run(
        [*call, "--repo1-retention-full=1", "--type=full", "backup"], cwd="/", check=True
    )


def restore_on_new_hosts(setting: Setting) -> None:
    original, successor = setting.original, setting.successor
    original.sql("a", "CREATE TABLE orders AS SELECT generate_series(1, 1000)")
    spool = Path(str(original.options["spool-path"]), "archive/main/out")
    spool.mkdir(parents=True)
    for folder in (spool, *spool.parents[:3]):
        own(folder)
    original.run("backup", "test", "--member=a")
    assert spool.exists(), "the test has emptied the running server's spool"
    original.stop("a")
    successor.start().wait_passing("/primary")
    successor.run("restore", "--original-is-gone", "--force")
    assert successor.sql("a", "SELECT count(*) FROM orders") == [(1000,)]
    segment = successor.complete_segment()
    until("the successor archives", lambda: successor.is_done(segment), timeout=LONG_S)


@pytest.mark.needs("openssl")
@pytest.mark.parametrize(("version", "layout"), [WITHOUT_SCHEDULE])
def test_the_repository_hosts_own_backups_are_restored_on_new_hosts(setting: Setting) -> None:
    original, successor = setting.original, setting.successor
    original.start().wait_passing("/primary")
    back_up_on_the_repository_host(original)
    restore_on_new_hosts(setting)
    back_up_on_the_repository_host(successor)
    successor.run("claim-archive", "--force")
    expect(successor)


@pytest.mark.rotates("version")
@pytest.mark.parametrize(("version", "layout"), WITH_SCHEDULE)
def test_backups_go_on_after_the_loss_of_all_hosts(setting: Setting, layout: str) -> None:
    original, successor = setting.original, setting.successor
    original.schedule = {"full": YEARLY}
    original.start().wait_passing("/primary")
    until(
        "the first backup", lambda: original.listed() and original.owner(), timeout=LONG_S, every=2
    )
    if layout == "repository-host":
        expect(original, "backups_never_expire")
        successor.options["repo1-retention-full"] = 1
    restore_on_new_hosts(setting)

    successor.run("backup", "run", "--type=full")
    [full] = successor.backups()
    successor.run("backup", "run", "--type=diff")
    expect(successor)
    setting.delete(f"backup/main/{full}/bundle/1")
    expect(successor, "backup_incomplete", "no_backup")
    successor.run("restore", "--check", code=2)
    successor.run("backup", "run", "--type=diff")
    assert [backup["type"] for backup in successor.listed()] == ["full"]
    expect(successor)

    original.schedule = {}
    original.start().wait_passing("/primary")
    assert "claim-archive" in original.run("backup", "run", code=2)
    before = original.owner()
    original.run("claim-archive", "--force")
    assert original.owner() != before
    successor.run("backup", "run", code=2)
    assert not setting.program.undocumented()
