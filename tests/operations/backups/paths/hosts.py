"""The clusters on which the table's tests run, and the faults that they put into a repository."""

import json
import os
import select
import shlex
import subprocess
import sys
from collections.abc import Generator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Self

from tests.rigs.cluster.command import COMMAND, Finished, run_command
from tests.rigs.cluster.configured import ConfiguredCluster
from tests.rigs.cluster.plain import as_servers_user, own
from tests.rigs.waiting import until

LONG_S = 300.0
ROWS = 1000
"""The number of rows in the table `orders`."""
IMPATIENT = (sys.executable, str(Path(__file__).with_name("impatient.py")))

_PGBACKREST = """#!/bin/sh
real() {{ {real} --config={place}/pgbackrest.conf "$@"; }}
case " $* " in *" restore "*) ;; *) exec {real} --config={place}/pgbackrest.conf "$@";; esac
if rm {place}/hold 2>/dev/null; then real --repo1-path={place}/stalled "$@"; fi
real "$@"
code=$?
echo "$code $*" >> {place}/restores
exit $code
"""
"""Records each restore. After `Host.holding`, the next one first reads a repository that hangs."""


def write(path: Path, text: str, mode: int = 0o600) -> None:
    """Write a file of PostgreSQL's user, and create its directories."""
    for folder in reversed(path.parents):
        if not folder.exists():
            folder.mkdir(mode=0o700)
            own(folder)
    path.write_text(text)
    path.chmod(mode)
    own(path)


def flip_a_byte(file: Path) -> None:
    """A second call undoes the first."""
    with file.open("r+b") as opened:
        middle = file.stat().st_size // 2 - 100
        [byte] = os.pread(opened.fileno(), 1, middle)
        os.pwrite(opened.fileno(), bytes([byte ^ 0xFF]), middle)


class Hold:
    """A real `pgbackrest restore` that has taken its lock, and waits for its repository."""

    def __init__(self, pipe: Path) -> None:
        self._pipe = pipe
        self._end: int | None = None

    def wait_reached(self) -> None:
        # Without a reader, this call fails.
        flags = os.O_WRONLY | os.O_NONBLOCK
        self._end = until(
            "the restore", lambda: os.open(self._pipe, flags), timeout=LONG_S, ignoring=OSError
        )

    def has_ended(self) -> bool:
        assert self._end is not None
        without_reader = select.poll()
        without_reader.register(self._end, select.POLLERR)
        return bool(without_reader.poll(0))

    def release(self) -> None:
        """Let the restore go on with the real repository."""
        self._pipe.unlink(missing_ok=True)
        if self._end is not None:
            os.close(self._end)
            self._end = None


@dataclass(frozen=True, slots=True)
class Restore:
    """A call of `pgbackrest restore` that has ended. An option that it lacks is empty."""

    code: int
    repository: str
    label: str


@dataclass(frozen=True, slots=True)
class Host:
    """One member of a cluster."""

    cluster: Hosts
    name: str

    @property
    def place(self) -> Path:
        return self.cluster.base / self.name

    @property
    def data_dir(self) -> Path:
        return self.place / "data"

    def sql(self, query: str) -> list[tuple[Any, ...]]:
        return self.cluster.sql(self.name, query)

    def cli(self, *arguments: str) -> Finished:
        file = str(self.cluster.file(self.name).relative_to(self.cluster.base))
        # Only a copy is restored by the command itself. The others can start from the fork server.
        program = self.cluster.program if "--copy" in arguments else COMMAND
        command = (*program, *arguments, "-c", file)
        variables = self.cluster.variables(self.name)
        return run_command(*command, timeout=LONG_S, cwd=self.cluster.base, typed="", **variables)

    def run(self, *arguments: str) -> str:
        ended = self.cli(*arguments)
        assert ended.code == 0, ended.message
        return ended.message

    def findings(self) -> set[str]:
        report = json.loads(self.cli("doctor", "--format", "json").out)
        return {finding["kind"] for finding in report["findings"]}

    def shell(self, command: str) -> None:
        """Run a command as `postgres` on this host."""
        variables = self.cluster.variables(self.name) | {"PGDATA": str(self.data_dir)}
        argv = [*as_servers_user(), "sh", "-c", command]
        subprocess.run(argv, env=variables, cwd="/", check=True, timeout=LONG_S)

    def log(self) -> str:
        file = self.place / "agent.log"
        return file.read_text() if file.exists() else ""

    def restores(self) -> list[Restore]:
        def parse(line: str) -> Restore:
            code, *words = line.split()
            options = dict(word.split("=", 1) for word in words if "=" in word)
            return Restore(int(code), options.get("--repo", ""), options.get("--set", ""))

        file = self.place / "restores"
        return list(map(parse, file.read_text().splitlines())) if file.exists() else []

    @contextmanager
    def holding(self) -> Generator[Hold]:
        """Make the next restore on this host hang, at most until the block ends."""
        pipe = self.place / "stalled/backup/main/backup.info"
        write(pipe, "")
        pipe.unlink()
        os.mkfifo(pipe)
        own(pipe)
        write(self.place / "hold", "")
        hold = Hold(pipe)
        try:
            yield hold
        finally:
            (self.place / "hold").unlink(missing_ok=True)
            hold.release()

    def sign_files(self, signature: str) -> None:
        """Change the operator's files, so that `table.Server` can tell whose they are: pg_hba.conf
        and an included file have the signature. Earlier signatures are removed."""
        hba = self.data_dir / "pg_hba.conf"
        rules = (line for line in hba.read_text().splitlines() if "reject" not in line)
        write(hba, "\n".join([f"local all {signature} reject", *rules, ""]))
        for earlier in self.data_dir.glob("conf.d/*.conf"):
            earlier.unlink()
        write(self.data_dir / f"conf.d/{signature}.conf", f"signed.{signature} = on\n")


class Hosts(ConfiguredCluster):
    """A cluster whose members have pgBackRest, and the stanza `main` in `repositories`.

    Members that are not `pinned` have no `bin_dir`, so they begin with Debian's PostgreSQL.
    """

    def __init__(self, bin_dir: Path, names: Sequence[str], pgbackrest: str) -> None:
        super().__init__(bin_dir, names, {"postgresql": {"parameters": {"shared_buffers": "16MB"}}})
        self.pgbackrest = pgbackrest
        self.repositories = [self.base / "repo1"]
        self.pinned: set[str] = set()
        self.program: Sequence[str] = COMMAND
        """How the processes that restore data are started: the agents, and `restore --copy`."""
        self.archives = False
        self.is_from_backup = False
        self.has_script = False
        """Whether the methods run a script of the operator, instead of pgBackRest."""
        self.bootstrap_command = ""
        """The command of `bootstrap.method`, if it is not that of the replica method."""
        self.options = ""
        """Further lines for pgBackRest's configuration."""

    def variables(self, name: str) -> dict[str, str]:
        return {"PATH": f"{self.base / name}/bin:{os.environ['PATH']}"}

    def _launch(
        self, name: str, log_name: str, command: Sequence[str], variables: Mapping[str, str]
    ) -> None:
        super()._launch(name, log_name, [*self.program, "agent"], self.variables(name))

    def _write_pgbackrest(self, name: str, place: Path) -> None:
        repositories = "".join(
            f"repo{key}-path={path}\nrepo{key}-retention-full=9\nrepo{key}-bundle=y\n"
            for key, path in enumerate(self.repositories, start=1)
        )
        write(
            place / "pgbackrest.conf",
            f"[global]\n{repositories}{self.options}compress-type=lz4\nstart-fast=y\n"
            f"lock-path={place}/lock\nspool-path={place}/spool\nlog-level-file=off\n"
            f"[main]\npg1-user=postgres\npg1-path={place}/data\npg1-socket-path={place}\n"
            f"pg1-port={self.ports[name]}\n",
        )
        if not (place / "bin").exists():
            wrapper = _PGBACKREST.format(real=shlex.quote(self.pgbackrest), place=place)
            write(place / "bin/pgbackrest", wrapper, 0o755)
            script = "#!/bin/sh\nexec pgbackrest --stanza=main --delta restore\n"
            write(place / "bin/fetch-backup", script, 0o755)

    def _document(self, name: str, place: Path) -> dict[str, Any]:
        self._write_pgbackrest(name, place)
        document = super()._document(name, place)
        postgresql, bootstrap = document["postgresql"], document["bootstrap"]
        if name not in self.pinned:
            del postgresql["bin_dir"]
        hosts = (f"host {what} all 127.0.0.1/32 scram-sha-256" for what in ("all", "replication"))
        bootstrap["pg_hba"] = ["local all all trust", *hosts]
        postgresql["parameters"] = {"unix_socket_directories": str(place)}
        command = "fetch-backup" if self.has_script else "pgbackrest --stanza=main restore"
        method = {"command": command, "no_params": True}
        bootstrap["backup"] = method | {"keep_existing_recovery_conf": True}
        bootstrap["backup"]["command"] = self.bootstrap_command or command
        if self.is_from_backup:
            bootstrap["method"] = "backup"
        if self.archives:
            push = f"{place}/bin/pgbackrest --stanza=main archive-push %p"
            postgresql["parameters"] |= {"archive_mode": "on", "archive_command": push}
            postgresql |= {"create_replica_methods": ["backup"], "backup": method}
            if self.has_script:
                postgresql["create_replica_methods"].append("in_place")
                postgresql["in_place"] = method | {"keep_data": True}
        return document


class Production(Hosts):
    """The primary `a` and the standby `b`, with the table `orders`."""

    def __init__(self, bin_dir: Path, pgbackrest: str) -> None:
        super().__init__(bin_dir, ("a", "b"), pgbackrest)
        self.pinned = {"a"}
        self.archives = True
        self.a, self.b = Host(self, "a"), Host(self, "b")

    def start_primary(self) -> Self:
        self.repositories[0].mkdir()
        own(self.repositories[0])
        self.start("a").wait_passing("/primary", "a")
        self.a.sql(f"CREATE TABLE orders AS SELECT generate_series(1, {ROWS})")
        # The server must not write these pages again.
        self.a.sql("VACUUM (FREEZE, ANALYZE) orders")
        self.a.sql("CHECKPOINT")
        self.a.sign_files("backup")
        self.add_settings("include_dir = 'conf.d'")
        self.a.shell("pgbackrest --stanza=main stanza-create")
        return self

    def start_standby(self) -> Self:
        self.start("b").wait_healthy(LONG_S)
        return self

    def add_settings(self, *lines: str) -> None:
        base = self.a.data_dir / "postgresql.base.conf"
        write(base, "\n".join([base.read_text(), *lines, ""]))

    def back_up(self) -> str:
        """Take a full backup, and return its label."""
        self.a.shell("pgbackrest --stanza=main --type=full backup")
        return max(self.repositories[0].glob("backup/main/*F")).name

    def back_up_damaged_page(self) -> str:
        """Take a full backup while a page of `orders` is damaged, and return its label."""
        [(path,)] = self.a.sql("SELECT pg_relation_filepath('orders')")
        flip_a_byte(self.a.data_dir / path)
        try:
            return self.back_up()
        finally:
            flip_a_byte(self.a.data_dir / path)

    def archive_all(self) -> None:
        archive_all(self.a)

    def archived_timelines(self) -> set[int]:
        names = (path.name for path in self.repositories[0].glob("archive/main/*/0*"))
        return {int(name[:8], 16) for name in names}

    def new_cluster(self) -> Hosts:
        """Return a cluster of the member `n`, which can read the repositories."""
        new = Hosts(self.bin_dir, ("n",), self.pgbackrest)
        new.repositories, new.program = self.repositories, self.program
        new.has_script = self.has_script
        return new


def archive_all(primary: Host) -> None:
    primary.sql("CREATE TABLE filler (); DROP TABLE filler")
    primary.sql("SELECT pg_switch_wal()")
    waiting = "SELECT name FROM pg_ls_archive_statusdir() WHERE name ~ 'ready$'"
    until("everything is archived", lambda: not primary.sql(waiting), timeout=LONG_S)
