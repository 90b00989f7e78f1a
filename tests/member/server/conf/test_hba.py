"""Tests which logins pg_hba.conf accepts, normally and while the server is closed to clients."""

from pathlib import Path

import pytest

from pgregent.common.utilities.atomic_files import write_file
from pgregent.common.utilities.postgresql_versions import Since
from pgregent.core.errors import Unavailable
from pgregent.member.config.hba_syntax import hba_errors
from pgregent.postgres.conf import agent_files, hba, hba_closing, hba_logins
from pgregent.postgres.conf.hba_logins import Login
from pgregent.postgres.connections import sql
from pgregent.postgres.formats import conf_format
from tests.rigs.postgresql import pg

REJECTS = ("local all all reject", "host all all all reject")

pytestmark = pytest.mark.postgresql(15, 18)


def test_a_record_is_read_as_postgresql_does() -> None:
    assert hba.parse_record('host a, "b c" ,d  +x,"all" 1.2.3.4/32 md5 # no') == (
        (hba.Token("host"),),
        (hba.Token("a"), hba.Token("b c", True)),
        (hba.Token("d"),),
        (hba.Token("+x"), hba.Token("all", True)),
        (hba.Token("1.2.3.4/32"),),
        (hba.Token("md5"),),
    )
    assert hba.parse_record("  # a comment") == ()
    assert hba.parse_record('x "a""b"')[1] == (hba.Token('a"b', True),)


def closed(*lines: str, major: int = 15, folder: Path = Path()) -> list[str]:
    return hba_closing.closing_records(lines, ["boss", "rewinder"], major=major, folder=folder)


def test_a_closed_server_admits_replication_and_its_roles() -> None:
    assert closed(
        "# comment",
        "local all all trust",
        "host replication,all all 10.0.0.0/8 md5",
        'host all "all" 10.0.0.0/8 md5',
        'host app, other "app user", boss 10.0.0.0/8 scram-sha-256 # said',
        "host app, replication replicator 10.0.0.0/8 md5",
        "host app app 10.0.0.0/8 md5",
        "host all all \\",
        "  0.0.0.0/0 reject",
    ) == [
        'local all "boss","rewinder" trust',
        'host all "boss","rewinder" 10.0.0.0/8 md5',
        'host app,other "boss" 10.0.0.0/8 scram-sha-256',
        'host all "boss","rewinder" 0.0.0.0/0 reject',
        *REJECTS,
    ]


def test_before_16_a_group_applies_to_roles_without_another_record(tmp_path: Path) -> None:
    (tmp_path / "people").write_text("boss # the first\napp, other\n")
    assert closed(
        "host all +dba 10.0.0.0/8 cert",
        "host all @people 10.0.0.0/8 md5",
        "host @nowhere all 10.0.0.0/8 md5",
        folder=tmp_path,
    ) == ['host all "rewinder" 10.0.0.0/8 cert', 'host all "boss" 10.0.0.0/8 md5', *REJECTS]


@pytest.mark.parametrize(
    ("lines", "gets_in"),
    [
        (["host all all 127.0.0.1/32 md5"], True),
        (["host all all 127.0.0.1 255.255.255.255 md5"], True),
        (["host all all 10.0.0.0/8 md5", "local all all peer"], False),
        (["host all all 127.0.0.1/32 reject", "host all all all md5"], False),
        (["host all all 127.0.0.1 255.255.255.255 reject", "host all all all md5"], False),
        (["host all +dba samenet reject", "host all +dba samehost md5"], True),
        (["host postgres, app app,boss localhost md5"], True),
        (["host replication all all md5"], False),
        (["host all bossy all md5"], False),
        (['host all "/^b" all md5'], True),
        (["include_dir conf.d"], True),
        (["host all all md5"], True),
        (["hostssl all @people all cert"], True),
        ([], False),
    ],
)
def test_login_is_rejected_only_if_no_record_can_match(lines: list[str], gets_in: bool) -> None:
    assert (
        hba_logins.may_log_in(lines, Login(user="boss", database="postgres", address="127.0.0.1"))
        is gets_in
    )


def test_another_member_may_come_from_any_network_that_is_named() -> None:
    standby = Login(user="repl", database="replication", address=None)
    assert hba_logins.may_log_in(["host replication repl 10.0.0.0/8 md5"], standby)
    assert not hba_logins.may_log_in(["host all all 0.0.0.0/0 md5"], standby)
    assert not hba_logins.may_log_in(["local replication repl md5"], standby)


async def test_a_closed_server_rejects_all_other_roles(servers: pg.Servers) -> None:
    """Whatever the records say: groups, files, files that are included, patterns."""
    server = await servers.primary("a")
    major = int((server.data_dir / "PG_VERSION").read_text())
    for statement in (
        "CREATE ROLE people",
        "CREATE ROLE app LOGIN PASSWORD 'a' IN ROLE people",
        "CREATE ROLE \"re.winder\" LOGIN PASSWORD 'a' IN ROLE people",
    ):
        await server.execute(statement)
    (server.data_dir / "names").write_text("app\nadmin\n")
    (server.data_dir / "more.conf").write_text("host all all 127.0.0.1/32 scram-sha-256\n")
    records = [
        ["host all +people 127.0.0.1/32 scram-sha-256", "host all admin samehost scram-sha-256"],
        ["host postgres, template1 @names, re.winder 127.0.0.1/32 scram-sha-256"],
        ["host sameuser,all all 127.0.0.1/32 scram-sha-256"],
    ]
    if major >= Since.HBA_PATTERNS:
        records += [["include more.conf"], ['host all "/^(a|re)" localhost scram-sha-256']]
    roles = [pg.SUPERUSER, "re.winder"]
    for lines in records:
        for closes in (False, True):
            given = lines
            if closes:
                given = (
                    hba_closing.closing_records(lines, roles, major=major, folder=server.data_dir)
                    + lines
                )
            text = agent_files.records_conf(given)
            write_file(server.data_dir / conf_format.HBA_CONF, text, server.owner)
            server.stop()
            await server.start()
            assert await can_connect(server, pg.ADMIN), given
            assert await can_connect(server, sql.Credentials(user="re.winder", password="a")), given
            assert (
                await can_connect(server, sql.Credentials(user="app", password="a")) is not closes
            ), given


async def can_connect(server: pg.Pg, who: sql.Credentials) -> bool:
    try:
        await sql.close(await sql.connect(server.server, who, timeout=5))
    except Unavailable as error:
        assert "pg_hba.conf" in error.reason
        return False
    return True


async def test_malformed_lines_are_those_that_postgresql_rejects(servers: pg.Servers) -> None:
    addresses = ("10.0.0.1", "10.1/16", "10.0.0.0/33", "10.0.0.300/8", "10.0.0.0 255.0.0.0", "")
    addresses += ("::1/128", "::1 255.0.0.0", "db.example", "db.example/24", "samenet", '"::/0"')
    lines = [f"host all all {address} md5" for address in addresses]
    lines += ["# only a comment", 'local a, "b #c" +d peer map=x # y', "local all all ::/0 md5"]
    lines += ["hots all all all md5", "host all all all scram", "host all all all md5 x", "local"]
    server = await servers.primary("a")
    write_file(server.data_dir / conf_format.HBA_CONF, "\n".join(lines), server.owner)
    rows = await server.execute("SELECT line_number - 1 FROM pg_hba_file_rules WHERE type IS NULL")
    assert [(index,) for index, _ in hba_errors(lines)] == rows
