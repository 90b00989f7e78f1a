"""Reading a plain server's settings and access rules, with the files that they include."""

from collections.abc import Mapping
from pathlib import Path

import pytest

from pgregent.core.errors import Refused
from pgregent.postgres.conf.plain_files import LocalFiles, Setup, Start, parse_start, read_setup


async def read(folder: Path, files: Mapping[str, str], **options: str) -> Setup:
    for name, text in {"etc/postgresql.conf": "", "etc/pg_hba.conf": "", **files}.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(text, errors="surrogateescape")
    start = Start(data_dir=str(folder / "data"), directory=str(folder / "etc"), options=options)
    return await read_setup(LocalFiles(), start)


async def test_the_last_value_counts(tmp_path: Path) -> None:
    files = {
        "etc/postgresql.conf": "a=1\nb=1\nc=1\ninclude_dir 'conf.d'\nd=3\ninclude_if_exists no",
        "etc/conf.d/2.conf": "B = 3\ninclude '../more'\n",
        "etc/conf.d/1.conf": "b = 2\nd = 2\n",
        "etc/conf.d/.hidden.conf": "a = 9\n",
        "etc/conf.d/old.conf.bak": "a = 9\n",
        "etc/conf.d/folder.conf/x.conf": "a = 9\n",
        "etc/more": "c = 2\ne = 2\nf = 2\n",
        "data/postgresql.auto.conf": "e = '4'\nf = '4'\n",
    }
    setup = await read(tmp_path, files, f="5")
    assert setup.settings == {"a": "1", "b": "3", "c": "2", "d": "3", "e": "4", "f": "5"}
    assert str(tmp_path / "etc/more") in setup.files and len(setup.files) == 6


@pytest.mark.parametrize(
    ("line", "value"),
    [
        ("x 32MB # comment", "32MB"),
        ("x=-1#comment\r", "-1"),
        ("  x = ''", ""),
        ("x = 'it''s # here' # not here", "it's # here"),
        (r"x = 'a\'b\\c\td\101\q'", "a'b\\c\tdAq"),
    ],
)
async def test_a_value_is_read_as_postgresql_reads_it(
    tmp_path: Path, line: str, value: str
) -> None:
    setup = await read(tmp_path, {"etc/postgresql.conf": f" # x = 1\n\n{line}\n"})
    assert setup.settings == {"x": value}


async def test_rules_name_no_other_file(tmp_path: Path) -> None:
    files = {
        "etc/postgresql.conf": f"hba_file = '{tmp_path}/access/rules'",
        "access/rules": "# first\nlocal @dbs,x \\\n @users peer # why\ninclude_dir more\n"
        'include_if_exists none\nlocal all @nobody trust\nlocal "@all" +"my team" peer\n',
        "access/dbs": 'a, "b c"\n@lists/further # d\n',
        "access/lists/further": "e",
        "access/users": "+staff",
        "access/nobody": "",
        "access/more/1.conf": 'host all all ::1/128 ldap ldapbasedn="dc=a,dc=b"',
        "etc/pg_ident.conf": "include maps",
        "etc/maps": r"admins /^(.*)@corp$ \1",
    }
    setup = await read(tmp_path, files)
    assert setup.hba == (
        'local a,"b c",e,x +staff peer',
        'host all all ::1/128 ldap ldapbasedn="dc=a,dc=b"',
        'local "@all" +"my team" peer',
    )
    assert setup.ident == (r"admins /^(.*)@corp$ \1",)


@pytest.mark.parametrize(
    ("files", "named"),
    [
        ({"etc/postgresql.conf": "include 'gone'"}, "etc/gone"),
        ({"etc/postgresql.conf": "include_dir 'gone'"}, "etc/gone"),
        ({"etc/postgresql.conf": "include 'postgresql.conf'"}, "includes itself"),
        ({"etc/postgresql.conf": "\nx = two words"}, "postgresql.conf, line 2"),
        ({"etc/pg_hba.conf": "include gone"}, "etc/gone"),
        ({"etc/pg_hba.conf": "local all @gone peer"}, "etc/gone"),
        ({"etc/pg_hba.conf": "local all @loop peer", "etc/loop": "@loop"}, "includes itself"),
        ({"etc/pg_hba.conf": "local all j\udcf6rg peer"}, "UTF-8"),
    ],
)
async def test_a_faulty_file_is_named(tmp_path: Path, files: dict[str, str], named: str) -> None:
    with pytest.raises(Refused, match=named):
        await read(tmp_path, files)


@pytest.mark.parametrize(
    ("words", "directory", "config_file"),
    [
        ('"-D" "/d" "-c" "config_file=/e/p.conf"', "/d", "/e/p.conf"),
        ('"--config-file=/e/p.conf"', "/data", "/e/p.conf"),
        ('"-D/d"', "/d", "/d/postgresql.conf"),
        ('"-D" "relative"', "/data", "/data/postgresql.conf"),
    ],
)
def test_the_command_line_locates_the_files(words: str, directory: str, config_file: str) -> None:
    start = parse_start(f"/bin/postgres {words}\n", "/data")
    assert (start.directory, start.config_file) == (directory, config_file)


def test_the_command_line_has_settings_too() -> None:
    start = parse_start('/bin/postgres "-cDateStyle=ISO, DMY" "-p" "7" "-N300" "-F"\n', "/data")
    assert start.options == {
        "datestyle": "ISO, DMY",
        "port": "7",
        "max_connections": "300",
        "fsync": "off",
    }
