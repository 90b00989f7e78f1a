"""What follows from answers of `pgbackrest info` that take long to produce with the real program.
A script gives them instead."""

import json
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from pgregent.core.errors import Unavailable
from pgregent.operations.backups.repositories import owner_records
from pgregent.operations.backups.repositories.stanza_backups import StanzaBackups
from pgregent.postgres.pgbackrest.decisions.stanzas import Tablespace
from pgregent.postgres.pgbackrest.output import read_tablespaces
from pgregent.postgres.pgbackrest.stanza import read_own_stanza, read_stanza, require_call
from tests.operations.backups.restore.files import member_in, write
from tests.rigs.refusals import refused

pytestmark = pytest.mark.slow
MB = 1 << 20
OK = {"code": 0, "message": "ok"}
SCRIPT = '#!/bin/sh\ncase "$*" in *" info "*) exec cat "${0%/*}/info" ;; esac\nexit 1\n'


def cluster(number: int, repository: int = 1) -> dict[str, Any]:
    return {"id": number, "repo-key": repository, "system-id": number * 11, "version": "15"}


def backup(label: str, number: int = 1, lsn: str = "", segment: int = 0, **more: Any) -> Any:
    name = f"0000000200000000{segment:08X}" if segment else None
    return {
        "label": label,
        "type": "full",
        "database": cluster(number),
        "archive": {"start": name, "stop": name},
        "timestamp": {"start": 1, "stop": 2},
        "info": {"size": 3, "repository": {"delta": 1}},
        **({"lsn": {"start": lsn, "stop": lsn}} if lsn else {}),
        **more,
    }


def stanza(*backups: Any, error: str = "", **more: Any) -> Any:
    """The second repository is empty, or unreadable with `error`."""
    status = {"code": 99, "message": error} if error else OK
    return {
        "name": "main",
        "status": {"code": 2, "message": "no valid backups"},
        "repo": [{"key": 1, "status": OK}, {"key": 2, "status": status}],
        "db": [cluster(1), cluster(2)],
        "archive": [],
        "backup": backups,
        **more,
    }


class Member:
    def __init__(self, root: Path) -> None:
        self.root = write(root, {"pgbackrest": SCRIPT})
        (root / "pgbackrest").chmod(0o755)
        self.command = f"{root}/pgbackrest --stanza=main archive-push %p"
        self.config = member_in(root, parameters={"archive_command": self.command})
        self.source = StanzaBackups(self.config, root, require_call(self.config))

    def gets(self, *stanzas: Any) -> None:
        write(self.root, {"info": json.dumps(stanzas)})


@pytest.fixture
def member(tmp_path: Path) -> Member:
    return Member(tmp_path)


async def test_a_restore_says_why_it_finds_no_backup(member: Member) -> None:
    for stanzas, why in (
        ([], "it has: none"),
        ([stanza(), stanza(name="other")], "it has: main, other"),
        ([stanza()], "no valid backups"),
        ([stanza(error="CryptoError: secret bytes")], "check repo2-cipher-pass"),
        ([{"name": "of a later format"}], "bootstrap method"),
    ):
        member.gets(*stanzas)
        with refused("", why):
            await member.source.backups()


async def test_each_cluster_of_a_stanza_has_its_own_segment_size(member: Member) -> None:
    member.gets(
        stanza(
            backup("small", 1, "0/5000028", 0x50),
            backup("large", 2, "0/C000028", 3),
            backup("of a stopped server", 2, "0/0"),
            backup("without LSNs", 2, "", 3),
            error="403",
        )
    )
    found = [(one.label, one.timeline, one.segment_size) for one in await member.source.backups()]
    assert found == [("small", 2, MB), ("large", 2, 64 * MB)]
    assert member.source.warnings == ["repo2 is unreadable: 403"]
    member.gets(stanza(backup("fits no size", 1, "0/5000028", 7)))
    assert [one.segment_size for one in await member.source.backups()] == [16 * MB]


async def test_a_member_needs_exactly_one_readable_stanza(member: Member) -> None:
    for stanzas in ([], [stanza(), stanza()]):
        member.gets(*stanzas)
        with refused("", "could not parse", "expected one"):
            await read_stanza(member.config)
        with refused("", "expected one"):
            await owner_records.read_archives(member.config, "22")
    member.gets(stanza(error="403"))
    with pytest.raises(Unavailable):
        await read_stanza(member.config)


async def test_only_the_newest_cluster_of_a_stanza_owns_it(member: Member) -> None:
    oldest = [(1, None), (2, "000000030000000000000001"), (2, "000000040000000000000001")]
    archives = [{"id": "15", "database": cluster(n), "min": name} for n, name in oldest]
    member.gets(stanza(archive=archives))
    found = await read_own_stanza(member.config, "22")
    assert [one.first_timeline for one in found.clusters] == [0, 3]
    assert [len(repository.clusters) for repository in found.repositories] == [2, 0]
    with refused("", "another cluster"):
        await read_own_stanza(member.config, "11")


async def test_alter_system_must_not_name_another_stanza(member: Member) -> None:
    member.gets(stanza())
    same = f"archive_command = '{member.command} --log-level-console=info'\n"
    other = same.replace("=main", "=other")
    write(member.config.data_dir, {"postgresql.auto.conf": other + same})
    assert (await read_stanza(member.config)).name == "main"
    write(member.config.data_dir, {"postgresql.auto.conf": same + other})
    with refused("foreign_archive"):
        await read_stanza(member.config)


async def test_the_owner_is_named_by_the_newest_full_backup_that_has_a_record(
    member: Member,
) -> None:
    def owned(label: str, **more: str) -> Any:
        record = {"scope": label, "system_id": "22", "identity": "", "members": []}
        return backup(label, 2, annotation={"pgregent-owner": json.dumps(record)}, **more)

    for backups, expected in (
        ([], (None, "", False)),
        ([owned("a"), owned("b"), owned("c", type="diff")], ("b", "b", True)),
        ([owned("a"), backup("b", 2)], ("a", "b", False)),
    ):
        member.gets(stanza(*backups))
        first, _ = await owner_records.read_archives(member.config, "22")
        assert (first.record and first.record.scope, first.place, first.is_in_place) == expected


def test_an_archive_is_selected_by_its_place_and_not_by_its_logging(member: Member) -> None:
    def selected(command: str) -> str:
        config = replace(member.config, parameters={"archive_command": command})
        assert owner_records.has_records(config) is bool(owner_records.selector(config))
        return owner_records.selector(config)

    assert selected(member.command) == selected(f"{member.command} --log-level-file=off")
    assert selected(member.command) != selected(member.command.replace("=main", "=other"))
    assert selected("pgregent wal-archive push --archive /wal %p") == "/wal"
    assert not selected("cp %p /wal")
    with refused("", "not a plain call"):
        require_call(replace(member.config, parameters={}))


def test_a_tablespace_has_the_size_of_its_files(tmp_path: Path) -> None:
    lines = (
        'pg_tblspc/7={"path":"/mnt/cold","type":"link"}',
        'pg_tblspc/7/PG_15/1={"size":5}',
        'pg_tblspc/7/PG_15/2={"size":6}',
        "pg_tblspc/7={}",
        "pg_tblspc/7/PG_15={}",
    )
    write(tmp_path, {"manifest": "\n".join(lines)})
    [space] = read_tablespaces(tmp_path / "manifest")
    assert space == Tablespace(oid="7", location="/mnt/cold", size=11)
