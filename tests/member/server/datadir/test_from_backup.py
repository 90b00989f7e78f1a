"""With bootstrap.method, real agents create a cluster from another cluster's backup, as
docs/backup.md describes."""

import asyncio
import json
import os
from collections.abc import AsyncIterator
from datetime import datetime

import pytest

from pgregent.common.utilities.atomic_files import write_file
from pgregent.member.server.datadir import from_backup
from pgregent.member.server.process import long_scripts
from pgregent.member.server.storage.markers import LIST_FILE
from pgregent.postgres.formats import conf_format
from pgregent.postgres.programs import tools
from tests.member.agent.agent_post_bootstrap_helpers import serves
from tests.member.server.archive.wal_archive_helpers import write_program
from tests.member.server.datadir.from_backup_helpers import (
    ROOT,
    ROWS,
    documented_bootstraps,
    fail_over,
    run_query,
    start,
)
from tests.member.server.datadir.repair_helpers import pair
from tests.rigs.postgresql import pg
from tests.rigs.postgresql.agents import Agent, Agents
from tests.rigs.postgresql.members import Members


class Backup:
    """A base backup and an archive, with the row 1 from before the backup, 2 from after it, and 3
    from after the moment `at`."""

    def __init__(self, servers: pg.Servers) -> None:
        self.base, self.archive = servers.root / "base", servers.root / "archive"
        self.program = write_program(servers)
        self.at = datetime.min


@pytest.fixture
async def backup(servers: pg.Servers) -> AsyncIterator[Backup]:
    made = Backup(servers)
    made.archive.mkdir()
    made.archive.chmod(0o777)
    push = f"{made.program} wal-archive push --archive {made.archive} %p"
    source = await servers.primary(
        "source", archive_mode="on", archive_command=push, max_connections=150
    )
    await source.execute("CREATE TABLE public.t (t int)")
    await source.execute("INSERT INTO public.t VALUES (1)")
    # These would win over what the new cluster is told, and keep it from its moment.
    await source.execute("ALTER SYSTEM SET recovery_target_name = 'nowhere'")
    passfile = servers.root / "backup.pgpass"
    entry = conf_format.PassEntry(host="*", port="*", user=pg.SUPERUSER, password=pg.PASSWORD)
    write_file(passfile, conf_format.pass_file([entry]), servers.owner)
    login = conf_format.Upstream(
        host="127.0.0.1",
        port=source.port,
        user=pg.SUPERUSER,
        passfile=passfile,
        application_name="backup",
    )
    await tools.basebackup(servers.bin_dir, made.base, login, owner=servers.owner)
    await source.execute("INSERT INTO public.t VALUES (2)")
    ((at,),) = await source.execute("SELECT clock_timestamp()")
    assert isinstance(at, datetime)
    made.at = at
    await source.execute("INSERT INTO public.t VALUES (3)")
    ((last,),) = await source.execute("SELECT pg_walfile_name(pg_switch_wal())")
    await pg.eventually("all is archived", lambda: bool(list(made.archive.glob(f"*/{last}"))))
    source.stop()
    yield made


async def logged(agent: Agent, text: str) -> None:
    async def so() -> bool:
        await agent.status()
        return text in agent.log.read_text()

    await pg.eventually(text, so)


async def test_bootstrap_with_point_in_time_recovery(agents: Agents, backup: Backup) -> None:
    places = {
        "/backup/monday": backup.base,
        "--archive /archive": f"--archive {backup.archive}",
        "/usr/bin/pgregent": backup.program,
        "2026-12-18 16:52:00+00": backup.at,
    }
    said = documented_bootstraps("A new cluster from a backup", places)[0]
    # A backup that was made with tar has the list of its server's disks.
    disk = {"location": "/of/the/source", "has_data": True, "marker": "pgsql_tmp.pgregent-1"}
    (backup.base / LIST_FILE).write_text(json.dumps({"pg_wal": disk}))
    first = start(agents, "n1", said)
    await pg.eventually("n1 serves", lambda: serves(first))
    assert await run_query(first, ROWS) == [1, 2]
    assert "recovered the backup; recovery stopping before commit" in first.log.read_text()
    data = first.file.parent / "data"
    assert "restore_command = ''" in (data / "pgregent.role.conf").read_text()
    assert not list(data.glob("*.signal"))

    second = start(agents, "n2", {})
    await fail_over(first, second)
    assert await run_query(second, ROWS) == [1, 2, 4]


async def test_a_failed_bootstrap_is_reported_and_leaves_no_data_directory(
    agents: Agents, backup: Backup
) -> None:
    script = agents.root / "restore.sh"
    script.write_text("#!/bin/sh\necho out of luck\nexit 3\n")
    script.chmod(0o755)
    method = {
        "command": str(script),
        "keep_existing_recovery_conf": True,
        "recovery_conf": {"restore_command": "false"},
    }
    agent = start(agents, "n1", {"method": "mine", "mine": method})
    data = agent.file.parent / "data"
    output = data.with_name("data.pgregent") / "bootstrap.log"
    why = "bootstrap.mine: could not create the cluster from the backup: "
    await logged(agent, f"{why}{script} failed with exit code 3; its output is in {output}")
    assert output.read_text() == "out of luck\n"
    script.write_text("#!/bin/sh\n")
    await logged(
        agent, f"{why}the command exited with code 0, but did not restore a data directory"
    )
    # With the backup's own settings for the recovery, as asked, there is no such moment.
    script.write_text(f'#!/bin/sh\ncp -a {backup.base}/. "$PGDATA"\n')
    ended = "FATAL:  recovery ended before configured recovery target was reached"
    await logged(agent, f"{why}recovery failed: {ended}")
    assert not data.exists()
    assert ROOT.password not in agent.log.read_text()


async def test_a_search_of_the_archive_waits_for_a_slow_script_and_reports_it(
    members: Members, monkeypatch: pytest.MonkeyPatch
) -> None:
    n1, _ = await pair(members)
    monkeypatch.setattr(long_scripts, "REPORTED_AFTER_S", 0.0)
    pipe = n1.config.data_dir / "tape"
    os.mkfifo(pipe, 0o666)
    pipe.chmod(0o666)
    settings = {"restore_command": "test -p tape && cat tape && rm tape; false"}
    search = asyncio.create_task(
        from_backup.plan_recovery(n1.config, n1.config.data_dir, settings, cluster_timeline=0)
    )
    try:
        await pg.eventually("the report", lambda: bool(long_scripts.problems(n1.config.state_dir)))
    finally:
        await asyncio.to_thread(pipe.write_bytes, b"")
    assert (await search).timeline == 1
    assert not long_scripts.problems(n1.config.state_dir)
