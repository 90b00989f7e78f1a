"""Builds members whose agents check their archive. They have files and a DCS, but no server."""

import json
import shlex
import shutil
import sys
from collections.abc import AsyncGenerator
from contextlib import asynccontextmanager
from dataclasses import replace
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

from pgregent.common.periodic.runner import Runner
from pgregent.common.utilities.timeline_history import with_takeover
from pgregent.core.state import State
from pgregent.member.server.server_config import ServerConfig
from pgregent.operations.backups.ownership.cluster_keys import ClusterKeys
from pgregent.operations.backups.ownership.guard import ArchiveGuard
from pgregent.postgres.connections.sql import Credentials
from tests.rigs.api.members import LOOPBACK, N1, STANDBY, node, primary, with_register
from tests.rigs.api.members import state as state_of
from tests.rigs.dcs.memory_dcs import MemoryDcs
from tests.rigs.postgresql.alone import replace_hooks, server_alone

SYSTEM_ID = 22


def standby_leader() -> State:
    made = with_register(state_of(N1, STANDBY), is_standby_cluster=True, term=0, sync_sets=())
    made.peers.clear()
    return made


class Member:
    """The only member of a cluster. Its address is derived from the name of its `place`."""

    def __init__(self, place: Path) -> None:
        self.place = place
        self.dcs = MemoryDcs()
        self.address = place.name
        self.scope = "demo"
        self._has_run = False

    def create_data(self) -> Member:
        data_dir = self.place / "data"
        for folder in ("data/global", "data/pg_wal", "data.pgregent"):
            (self.place / folder).mkdir(parents=True)
        (data_dir / "PG_VERSION").write_text("18\n")
        (data_dir / "global/pg_control").write_bytes(SYSTEM_ID.to_bytes(8, sys.byteorder))
        return self

    def restored_copy(self) -> Member:
        """Return a new cluster that was restored from a backup of this one."""
        copy = Member(self.place.with_name("copy")).create_data()
        history = with_takeover(b"1\t0/3000000\tno recovery target\n", 2, datetime.now(UTC))
        (copy.place / "data/pg_wal/00000002.history").write_bytes(history)
        return copy

    def cloned_machine(self) -> Member:
        """Return a member with all files of this one, but with another address and DCS."""
        clone = Member(shutil.copytree(self.place, self.place.with_name("clone")))
        clone._has_run = True
        return clone

    async def start(self, command: str, state: State | None = None, **parameters: str) -> None:
        """Start a new agent with this archive_command, by default as the primary."""
        if state is None:
            state = primary()
            state.peers.clear()
        self.state = state
        state.settings = replace(state.settings, api_url=f"http://{self.address}/patroni")
        role = Credentials(user="postgres", password="")
        config = ServerConfig(
            name=state.me.name,
            data_dir=self.place / "data",
            bin_dir=self.place,
            log_file=self.place / "log",
            listen_host=LOOPBACK,
            port=5432,
            superuser=role,
            replication=role,
            owner=None,
            user=None,
            parameters={"archive_mode": "on", "archive_command": command, **parameters},
        )
        self._server = server_alone(config)
        durable = state.durable
        if not self._has_run:
            state.durable = replace(durable, register=None)
        keys = ClusterKeys(dcs=self.dcs, namespace="/service", scope=self.scope)
        self.node = agent = replace(node(state), scope=self.scope)
        self.guard = ArchiveGuard(agent, self._server, keys)
        replace_hooks(self._server, must_hold_wal=self.guard.must_hold)
        state.durable = durable
        self._has_run = True
        await self._server.reconfigure(config)

    async def reload(self, command: str) -> None:
        config = self._server.config
        parameters = {**config.parameters, "archive_command": command}
        await self._server.reconfigure(replace(config, parameters=parameters))

    async def begin_backup(self) -> None:
        """Raises what a backup would raise before it touches the repository."""
        await self.guard.require_own()

    @asynccontextmanager
    async def checking(self) -> AsyncGenerator[None]:
        """Run the agent's regular checks."""
        self.guard.start(runner := Runner())
        try:
            yield
        finally:
            await runner.end()
        assert runner.problems == ()

    @property
    def archives(self) -> bool:
        """True if PostgreSQL gets the configured archive_command."""
        config = self._server.config
        given = config.all_parameters("demo")["archive_command"]
        return given == config.parameters["archive_command"]

    @property
    def config(self) -> ServerConfig:
        return self._server.config

    @property
    def findings(self) -> list[str]:
        return [problem.kind for problem in self.guard.problems]


class Directory:
    """An archive of `pgregent wal-archive`, which has WAL of the members' system identifier."""

    def __init__(self, path: Path) -> None:
        (path / str(SYSTEM_ID)).mkdir(parents=True)
        self.path = path
        self.record = path / str(SYSTEM_ID) / "pgregent-owner.json"
        self.command = f"pgregent wal-archive push --archive {path} %p"


_PGBACKREST = r"""#!/bin/sh
cd "${0%/*}" || exit 2
for last; do :; done
[ -e hangs ] && echo >> hanging && while [ -e hangs ]; do sleep 0.01; done
case "$*" in
*" info "*) echo >> readings; exec sed "s|OWNER|$(cat owner)|" info.json ;;
*" repo-get "*) exec cat "$last" ;;
*" annotate "*) [ -e refusal ] && code=$(cat refusal) && touch refused && exit "$code"
  printf %s "${last#*=*=}" | sed 's|"|\\\\"|g' > owner; exit ;;
esac
exit 2
"""


class Stanza:
    """A stanza with a backup of each cluster that has used it, oldest first.

    `make test` runs without pgBackRest, so a script answers for it. test_archive_ownership.py has
    the real program."""

    def __init__(self, path: Path, *system_ids: int) -> None:
        (path / "pgregent").mkdir(parents=True)
        program = path / "pgbackrest"
        program.write_text(_PGBACKREST)
        program.chmod(0o755)
        (path / "info.json").write_text(json.dumps([_info(system_ids or (SYSTEM_ID,))]))
        self.record = path / "owner"
        self.record.touch()
        self.file_of_release_5 = path / "pgregent/main.json"
        self.path = path
        self.refusal = path / "refusal"
        """If this file exists, it has the exit code of `annotate`."""
        self.command = f"{shlex.quote(str(program))} --stanza=main archive-push %p"

    def was_read(self) -> bool:
        """True if `info` has run since the last call."""
        file = self.path / "readings"
        found = file.exists()
        file.unlink(missing_ok=True)
        return found


def _info(system_ids: tuple[int, ...]) -> dict[str, Any]:
    ok = {"code": 0, "message": "ok"}
    clusters = [
        {"id": number, "repo-key": 1, "system-id": system_id, "version": "18"}
        for number, system_id in enumerate(system_ids, 1)
    ]
    segment = "000000010000000000000002"
    backups = [
        {
            "label": f"2026010{cluster['id']}-000000F",
            "type": "full",
            "database": cluster,
            "archive": {"start": segment, "stop": segment},
            "timestamp": {"start": 1, "stop": 2},
            "info": {"size": 3, "repository": {"delta": 3}},
            "annotation": {"pgregent-owner": "OWNER"},
        }
        for cluster in clusters
    ]
    return {
        "name": "main",
        "status": ok,
        "repo": [{"key": 1, "status": ok}],
        "db": clusters,
        "archive": [],
        "backup": backups,
    }
