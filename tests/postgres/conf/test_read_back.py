"""PostgreSQL and pgregent read random configuration files alike, and what pgregent writes reads
back equal. The server shows in its views how it reads the files, and never loads them."""

from pathlib import Path
from random import Random
from typing import LiteralString

import pytest

from pgregent.common.utilities.atomic_files import write_file
from pgregent.postgres.conf import agent_files, auto_conf, hba, hba_closing, plain_files
from pgregent.postgres.conf.setting_lines import Value, format_settings, parse_lines, value_text
from pgregent.postgres.formats.conf_format import AUTO_CONF, HBA_CONF, IDENT_CONF
from pgregent.setup.conversion.access import separate_secrets
from tests.rigs.postgresql import pg

Rows = list[tuple[object, ...]]

SEEDS = range(12)
LINES = 60
CHARACTERS = [*"ab0 \t\\\\\\''\"\"##,,=+%äß日\f\x1c\x85\xa0\u2028😀"]
ESCAPES = ["''", *(f"\\{one}" for one in "'\\bfnrtqä07"), r"\1018", r"\303\244", r"\501"]

SETTINGS: LiteralString = """
SELECT sourceline, name, setting FROM pg_file_settings WHERE sourcefile LIKE '%.auto.conf'
ORDER BY sourceline
"""
RULES: LiteralString = "SELECT database, user_name, options, error FROM pg_hba_file_rules"
MAPS: LiteralString = "SELECT map_name, sys_name, pg_username, error FROM pg_ident_file_mappings"


async def read_by(server: pg.Pg, query: LiteralString, file: str, text: str) -> Rows:
    write_file(server.data_dir / file, text, server.owner, durably=False)
    return await server.execute(query)


def any_text(random: Random, pieces: list[str] = CHARACTERS, least: int = 0) -> str:
    return "".join(random.choices(pieces, k=random.randint(least, 6)))


def without(characters: str) -> list[str]:
    return [one for one in CHARACTERS if one not in characters]


def setting_line(random: Random, *, is_malformed: bool = False) -> str:
    """Return a line in one of its many spellings. Some are comments."""
    quoted = f"'{any_text(random, [*without("\\'"), '\r', *ESCAPES])}'"
    value = random.choice([*[quoted] * 9, "on", "-1", "32MB", "0x1F", ".5", "a/b:c-d", "größe"])
    if is_malformed:
        value = random.choice([f"{value}'", f"{value} x", f"{quoted[:-1]} \\'", ""])
    name = random.choice(["my.name", "My.Näme_2", "ä.Ä", "# my.name"])
    between = random.choice([" = ", "=", " ", "\t=\r"])
    end = random.choice(["", " ", "\r", f"#{any_text(random)}"])
    return f"{random.choice(['', ' ', '\t'])}{name}{between}{value}{end}"


@pytest.mark.postgresql(14, 19)
async def test_settings_are_read_as_postgresql_reads_them(servers: pg.Servers) -> None:
    server = await servers.primary("a")
    for seed in SEEDS:
        random = Random(seed)
        text = "".join(f"{setting_line(random)}\n" for _ in range(LINES))
        # The view ends with the first error.
        text += f"{setting_line(random, is_malformed=True)}\n"
        theirs = [
            (number, name and str(name).encode().lower().decode(), value)
            for number, name, value in await read_by(server, SETTINGS, AUTO_CONF, text)
        ]
        ours = [
            (number, None if line.is_malformed else line.name, line.value)
            for number, line in enumerate(parse_lines(text), 1)
            if line.is_malformed or line.name
        ]
        assert ours == theirs, seed


@pytest.mark.postgresql(14, 19)
async def test_written_settings_read_back_equal(servers: pg.Servers) -> None:
    server = await servers.primary("a")
    for seed in SEEDS:
        random = Random(seed)
        values: list[Value] = [True, False, -5, 0.5, 1e-05, 1e20]
        values += (any_text(random, [*CHARACTERS, "\n", "\r"]) for _ in range(LINES))
        given = {f"my.größe{at}": value for at, value in enumerate(values)}
        expected = {name: value_text(value) for name, value in given.items()}
        rows = await read_by(server, SETTINGS, AUTO_CONF, format_settings(given))
        assert {name: value for _, name, value in rows} == expected, seed
        assert auto_conf.read_owned_settings(server.data_dir, given) == expected, seed


@pytest.mark.postgresql(14, 19)
async def test_what_alter_system_writes_is_read_and_removed(servers: pg.Servers) -> None:
    server = await servers.primary("a")
    command = "echo it's \\ \\' \r \f \u2028 # %p"
    for name in ("restore_command", "archive_command"):
        await server.execute(f"ALTER SYSTEM SET {name} = $${command}$$")
    assert auto_conf.read_owned_settings(server.data_dir) == {"restore_command": command}
    auto_conf.strip_auto_conf(server.data_dir, server.owner)
    assert [row[1:] for row in await server.execute(SETTINGS)] == [("archive_command", command)]


def token(random: Random) -> str:
    """Return a name whose parts are with and without quotes. Without them, it is no file."""
    parts = (
        any_text(random, without(' \t"#,'), least=1)
        if random.random() < 0.5
        else hba.quote(any_text(random, [*CHARACTERS, "@"], least=1))
        for _ in range(random.randint(1, 2))
    )
    return "".join(parts)


def names(random: Random) -> str:
    comma = random.choice([",", ", ", ",,"])
    return comma.join(
        random.choice(["@names", *[token(random)] * 4]) for _ in range(random.randint(1, 3))
    )


def spelled(random: Random, fields: list[str]) -> str:
    """Return a record as one line or several, with any blanks and line breaks."""
    line = "".join(random.choice([" ", "\t", " \t "]) + field for field in fields)
    line += random.choice(["", "", " ", f" #{any_text(random)}"])
    ending = random.choice(["\n", "\r\n"])
    if random.random() < 0.3:
        at = random.randrange(len(line))
        line = f"{line[:at]}\\{ending}{line[at:]}"
    # Each of these keeps a final backslash from joining the next record.
    protection = random.choice([" ", f"\\{ending}"]) if line.endswith("\\") else ""
    return line + protection + ending


def rule(random: Random) -> str:
    address = random.choice(["all", "10.0.0.0/8", "10.0.0.0 255.0.0.0"])
    value = random.choice([token(random), '"SHOP\\"', "SHOP\\"])
    more = random.choice(["", "", "", "@empty"])
    fields = ["host", names(random), names(random), address, "ident", f"map={value}", more]
    return spelled(random, [*filter(None, fields)])


def texts(field: hba.Field) -> list[str]:
    return [one.text for one in field]


async def plain_records(file: Path) -> list[str]:
    return await plain_files.read_records(plain_files.LocalFiles(), str(file))


@pytest.mark.postgresql(14, 19)
async def test_rules_are_read_as_postgresql_reads_them_and_read_back_equal(
    servers: pg.Servers,
) -> None:
    server = await servers.primary("a")
    data = server.data_dir
    write_file(data / "empty", "# Nothing.\n", server.owner)
    for seed in SEEDS:
        random = Random(seed)
        write_file(data / "names", spelled(random, [token(random), token(random)]), server.owner)
        text = "".join(rule(random) for _ in range(LINES))
        theirs = await read_by(server, RULES, HBA_CONF, text)
        assert [error for *_, error in theirs] == [None] * LINES, seed

        kept = await plain_records(data / HBA_CONF)
        records = [*hba.parse_records(kept)]
        assert [(texts(r[1]), texts(r[2]), texts(r[-1]), None) for r in records] == theirs, seed
        assert await read_by(server, RULES, HBA_CONF, "\n".join(kept)) == theirs, seed
        written = agent_files.records_conf(map(hba.format_record, records))
        assert await read_by(server, RULES, HBA_CONF, written) == theirs, seed


@pytest.mark.postgresql(15, 19)
async def test_maps_are_read_as_postgresql_reads_them_and_read_back_equal(
    servers: pg.Servers,
) -> None:
    """PostgreSQL 14 has no view of pg_ident.conf."""
    server = await servers.primary("a")
    for seed in SEEDS:
        random = Random(seed)
        text = "".join(spelled(random, [token(random) for _ in range(3)]) for _ in range(LINES))
        theirs = await read_by(server, MAPS, IDENT_CONF, text)
        records = [*hba.parse_records(await plain_records(server.data_dir / IDENT_CONF))]
        assert [(*(field[0].text for field in r), None) for r in records] == theirs, seed
        written = agent_files.records_conf(map(hba.format_record, records))
        assert await read_by(server, MAPS, IDENT_CONF, written) == theirs, seed


async def test_a_login_to_active_directory_keeps_its_backslash(servers: pg.Servers) -> None:
    server = await servers.primary("a")
    data = server.data_dir
    options = ["ldapserver=127.0.0.1", "ldapserver=127.0.0.1 ldapbindpasswd=s3cret ldapbasedn=x"]
    lines = [
        f'host all all 192.0.2.0/24 ldap {options[0]} ldapprefix="SHOP\\"',
        f'host all all 198.51.100.0/24 ldap {options[1]} ldapbinddn="SHOP\\"',
        "host all all all md5",
    ]
    before = await read_by(server, RULES, HBA_CONF, agent_files.records_conf(lines))
    assert [error for *_, error in before] == [None] * 3

    start = plain_files.Start(data_dir=str(data), directory=str(data))
    setup = await plain_files.read_setup(plain_files.LocalFiles(), start)
    converted, secrets = separate_secrets(setup.hba)
    ((name, text),) = secrets.items()
    write_file(data / name, text, server.owner)
    assert await read_by(server, RULES, HBA_CONF, agent_files.records_conf(converted)) == before

    closing = hba_closing.closing_records(lines, ["boss"], major=15, folder=data)
    closed = await read_by(server, RULES, HBA_CONF, agent_files.records_conf(closing))
    assert [row[2:] for row in closed[:3]] == [row[2:] for row in before]
