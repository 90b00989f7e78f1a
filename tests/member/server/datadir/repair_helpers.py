"""Helpers that test_repair.py shares with other tests."""

from pathlib import Path

from pgregent.member.server.local_server import LocalServer
from tests.member.server.archive.restore_command_helpers import add
from tests.member.server.datadir.diverging import start_pair
from tests.rigs.postgresql.members import Members


async def pair(members: Members, **of_second: object) -> tuple[LocalServer, LocalServer]:
    copy = f"cp {members.root}/archive/%f %p"
    n1, n2 = await add(members, "n1", copy), await add(members, "n2", copy, **of_second)
    await start_pair(members, n1, n2)
    return n1, n2


def move_wal(members: Members, server: LocalServer) -> Path:
    """Give the stopped server's pg_wal another disk."""
    wal = server.config.data_dir / "pg_wal"
    disk = wal.rename(server.config.data_dir.parent / "wal-disk")
    wal.symlink_to(disk)
    return disk


def updating_script(members: Members, *lines: str) -> dict[str, object]:
    """A replica method that copies a base backup over the old files, after running these lines."""
    script = members.root / "update"
    fresh = members.root / "archive" / "fresh"
    script.write_text(
        "\n".join(
            (
                "#!/bin/sh -e",
                'for a; do case $a in --connstring=*) from="${a#*=}";; esac; done',
                'test -e "$PGDATA/PG_VERSION" || exit 1',
                *lines,
                f'rm -rf {fresh}; {members.bin_dir}/pg_basebackup -c fast -d "$from" -D {fresh}',
                f'rm -r {fresh}/pg_wal; cp -r {fresh}/. "$PGDATA"',
            )
        )
    )
    script.chmod(0o755)
    method = {"command": str(script), "keep_data": True}
    return {"create_replica_methods": ["update", "basebackup"], "update": method}
