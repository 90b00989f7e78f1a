"""Writes rows to a real server, restores its backups, and reads the restored rows with psql."""

import asyncio
import signal
import subprocess
import time
from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import pytest

from pgregent.common.utilities.atomic_files import write_file
from pgregent.common.utilities.timeline_history import STUB
from pgregent.core.errors import Refused
from pgregent.member.server.server_config import ServerConfig
from pgregent.operations.backups.restore import prepare, workspace
from pgregent.operations.backups.restore.cut_over import record_cut_over
from pgregent.operations.backups.restore.messages import RestorePlan
from pgregent.operations.backups.restore.plan import plan
from pgregent.operations.backups.restore.request import RestoreRequest
from pgregent.operations.backups.restore.workspace import Prepared
from pgregent.postgres.conf import agent_files
from pgregent.postgres.connections import sql
from pgregent.postgres.formats import conf_format
from pgregent.postgres.programs import tools
from tests.member.server.archive.wal_archive_helpers import write_program
from tests.rigs.postgresql import pg
from tests.rigs.waiting import LIMIT_S

REPLICATOR = sql.Credentials(user="replicator", password="the new one")
ROWS = "SELECT string_agg(t::text, ' ' ORDER BY t) FROM t"


def psql(bin_dir: Path, port: int, *statements: str) -> str:
    argv = [bin_dir / "psql", "-XAtq", "-h", "127.0.0.1", "-p", str(port), "-U", pg.SUPERUSER]
    commands = (f"--command={statement}" for statement in statements)
    done = subprocess.run(
        [*argv, "-v", "ON_ERROR_STOP=1", *commands, "postgres"],
        env={"PGPASSWORD": pg.PASSWORD, "PGTZ": "Asia/Kolkata"},
        capture_output=True,
        text=True,
        timeout=LIMIT_S,
        check=False,
    )
    assert done.returncode == 0, done.stderr
    return done.stdout.strip()


@dataclass
class Site:
    """`config` is the member. `source` is part of each request."""

    servers: pg.Servers
    config: ServerConfig
    source: Mapping[str, Any] = field(default_factory=dict[str, Any])
    reports: list[str] = field(default_factory=list[str])

    def sql(self, *statements: str) -> str:
        return psql(self.config.bin_dir, self.config.port, *statements)

    def insert(self, row: int) -> str:
        """Commit a row, and return a time after it."""
        return self.sql(f"INSERT INTO t VALUES ({row})", "SELECT clock_timestamp()")

    async def run(self, *argv: object) -> None:
        """Run a program as PostgreSQL's user."""
        words, output = list(map(str, argv)), self.servers.root / "output"
        try:
            env = {"PGPASSWORD": pg.PASSWORD}
            await tools.run_command(words, env, self.servers.owner, output_file=output)
        except Refused:
            pytest.fail(output.read_text())

    async def archive_all(self) -> str:
        """Return the name of the last archived segment."""
        last = self.sql("SELECT pg_walfile_name(pg_switch_wal() - 1)")
        status = self.config.data_dir / "pg_wal" / "archive_status"
        await pg.eventually("all is archived", lambda: not any(status.glob("*.ready")))
        return last

    async def plan(self, **request: Any) -> RestorePlan:
        return await plan(self.config, RestoreRequest(**{**self.source, **request}))

    async def refusal(self, **request: Any) -> Refused:
        with pytest.raises(Refused) as refused:
            await self.plan(**request)
        return refused.value

    async def prepare(self, above: int = 0, **request: Any) -> Prepared:
        planned = await self.plan(**request)
        done = await prepare.prepare(self.config, planned, above, self.reports.append)
        assert workspace.prepared(self.config) == done
        return done

    async def query(self, place: Path, *statements: str) -> str:
        """Start a server that archives nothing in `place`, and run the statements there."""
        side = pg.Pg("side", self.config.bin_dir, place, self.servers.owner)
        side.configure(archive_mode="off")
        if not (place / "recovery.signal").exists():
            side.set_role(agent_files.Role())
        try:
            side.spawn()

            async def is_promoted() -> bool:
                return not (await side.status()).in_recovery

            await pg.eventually("recovery ends", is_promoted)
            return psql(side.bin_dir, side.port, *statements)
        finally:
            await asyncio.to_thread(side.stop)
            side.log.unlink()

    async def restored_rows(self, **request: Any) -> str:
        return await self.query((await self.prepare(**request)).path, ROWS)

    def swap_in(self, done: Prepared) -> Path:
        """Replace the stopped server's directory, and return where that was moved."""
        data = self.config.data_dir
        record_cut_over(self.config, time.time())
        aside = data.rename(f"{data}.before-{done.timeline}")
        done.path.rename(data)
        return aside


class Cluster(Site):
    """The primary has the table t, and archives to `archive`."""

    server: pg.Pg
    archive: Path

    async def back_up(self, name: str, *options: object) -> None:
        login = ("-h", "127.0.0.1", "-p", self.server.port, "-U", pg.SUPERUSER)
        place = self.servers.root / "backups" / name
        program = self.config.bin_dir / "pg_basebackup"
        await self.run(program, *login, "-D", place, "-c", "fast", "--no-sync", *options)

    async def fail_over(self) -> None:
        """Promote the server to timeline 3, as an agent does after a term without a primary."""
        data, owner = self.server.data_dir, self.server.owner
        self.server.stop(signal.SIGQUIT)
        conf_format.set_standby_signal(data, True, owner)
        await self.server.start()
        write_file(data / "pg_wal" / "00000002.history", STUB, owner)
        self.sql("SELECT pg_promote()")

    async def cut_over(self, done: Prepared) -> Path:
        self.server.stop()
        aside = self.swap_in(done)
        self.server.configure(**self.config.parameters)
        await self.server.start()
        return aside

    def leftovers(self) -> list[str]:
        root = self.servers.root
        found = (*root.glob("data.restoring-*"), *root.glob("data.pgregent/restore.tmp-*"))
        return [path.name for path in found]


async def start_cluster(servers: pg.Servers) -> Cluster:
    root, owner = servers.root, servers.owner
    server = pg.Pg("data", servers.bin_dir, root / "data", owner)
    servers.made.append(server)
    push = f"{write_program(servers)} wal-archive push --archive {root}/archive %p"
    parameters = {"archive_mode": "on", "archive_command": push}
    config = ServerConfig(
        name="n1",
        data_dir=server.data_dir,
        bin_dir=servers.bin_dir,
        log_file=server.log,
        listen_host="127.0.0.1",
        port=server.port,
        superuser=pg.ADMIN,
        replication=REPLICATOR,
        owner=owner,
        user=None,
        parameters=parameters,
    )
    made = Cluster(servers, config, {"backups": (str(root / "backups"),)})
    pg.copy_tree(servers.template, server.data_dir)
    await made.run(servers.bin_dir / "pg_resetwal", "--wal-segsize=1", server.data_dir)
    system_id = int.from_bytes((server.data_dir / "global/pg_control").read_bytes()[:8], "little")
    made.server, made.archive = server, root / "archive" / str(system_id)
    await made.run("mkdir", "-p", made.archive, config.state_dir, root / "space")
    await made.run("mv", server.data_dir / "pg_wal", root / "wal")
    (server.data_dir / "pg_wal").symlink_to(root / "wal")
    server.configure(**parameters)
    server.set_role(agent_files.Role())
    await server.start()
    made.sql("CREATE TABLE t (t int)")
    return made
