"""What another host needs for a copy of the server, and that each lack is found."""

import shutil
from dataclasses import replace
from pathlib import Path

import pytest

from pgregent.core.reasons import code_of
from pgregent.postgres.programs.installation import postgres_version
from pgregent.setup.conversion.needs import Needs, Space, find_lacks, needs_of
from tests.rigs.postgresql import pinned_debian


def test_settings_add_to_the_needs_of_the_databases() -> None:
    found = Needs(major=15, libraries=("$libdir/postgis",), locales=("C", "de_DE.UTF-8"))
    settings = {
        "shared_preload_libraries": 'pg_cron, "postgis"',
        "lc_time": "fr_FR.UTF-8",
        "ssl_ca_file": "/ca.crt",
        "ssl_crl_file": "in-data-dir.crl",
        "log_directory": "/logs",
        "krb_server_keyfile": "FILE:/keytab",
    }
    needs = needs_of(found, settings, Path("/data"))
    assert needs.libraries == ("pg_cron", "postgis") and needs.files == ("/keytab",)
    assert needs.locales == ("de_DE.UTF-8", "fr_FR.UTF-8")
    in_use = settings | {"ssl": "on", "logging_collector": "on"}
    assert needs_of(found, in_use, Path("/data")).files == ("/ca.crt", "/keytab", "/logs")


def test_the_archive_commands_programs_and_directories_are_needed(tmp_path: Path) -> None:
    for name in ("archive", "data", "keys"):
        (tmp_path / name).mkdir()
    script = tmp_path / "archive.sh"
    script.touch(0o755)

    def files(command: str, mode: str = "on") -> set[str]:
        settings = {"archive_mode": mode, "archive_command": command.replace("~", str(tmp_path))}
        found = needs_of(Needs(major=15), settings, tmp_path / "data").files
        return {Path(file).name for file in found}

    assert files("cp %p ~/archive/%f") == files("cp %p '~/archive/wal-%f.gz'") == {"cp", "archive"}
    assert files("~/archive.sh --keys=~/keys --token /a-secret %p") == {"archive.sh", "keys"}
    assert files("cp ~/data/%p backup:~/archive/%f") == {"cp"}
    assert files("mkdir -p ~/archive && cp %p ~/archive/%f") == {"mkdir", "cp"}
    assert files("cp %p ~/archive/%f", mode="off") == set()


def test_each_lack_is_named(bin_dir: Path, tmp_path: Path) -> None:
    (tmp_path / "own.so").touch()
    has = Needs(
        major=postgres_version(bin_dir).major,
        libraries=("plpgsql", "own", str(tmp_path / "own.so")),
        library_path=f"$libdir:{tmp_path}",
        locales=("C.UTF-8",),
        files=(str(tmp_path),),
        spaces=(Space(directory="", size=1),),
    )

    def lacks(needs: Needs, programs: Path | None = bin_dir) -> list[str]:
        return find_lacks(needs, bin_dir=programs, data_dir=tmp_path / "data")

    assert lacks(has) == []
    most = shutil.disk_usage(tmp_path).free * 2 // 3
    on_one_disk = (Space(directory="", size=most), Space(directory=str(tmp_path), size=most))
    for needs, named in (
        (replace(has, major=9), "pg_version"),
        (replace(has, libraries=("pg_absent",)), "pg_absent"),
        (replace(has, locales=("xx_XX.UTF-8",)), "xx_XX"),
        (replace(has, files=("/absent.crt",)), "/absent.crt"),
        (replace(has, spaces=(Space(directory="/absent", size=1),)), "/absent"),
        (replace(has, spaces=on_one_disk), "add space"),
    ):
        [lack] = lacks(needs)
        assert named in lack
    assert "9 is not installed" in lacks(replace(has, major=9), None)[0]
    assert str(tmp_path) in lacks(has, tmp_path)[0]


@pytest.mark.slow
@pytest.mark.needs("postgresql-15")
def test_a_mix_of_releases_that_store_data_differently_is_named(tmp_path: Path) -> None:
    assert "15.20" in Needs(major=15, version=150018).mix_warning
    assert not Needs(major=15, version=150020).mix_warning and not Needs(major=15).mix_warning
    older = pinned_debian.bin_dir()
    [lack] = find_lacks(Needs(major=15, version=150020), bin_dir=older, data_dir=tmp_path / "data")
    assert code_of(lack) == "postgres_too_old"
