"""Runs the commands of docs/install.md and docs/operations.md as written on three hosts, and checks
their output, while applications write.

The hosts install the real package of `make deb`; Debian's packages are those installed on this
machine, or those of a root with Debian 13. A simulated power cut does not stop the kernel, so data
that was written but not synced survives it.
"""

from pathlib import Path

import pytest

from tests.rigs.hosts import gate, packages, second_month
from tests.rigs.hosts.debian import DEBIAN_12, Debian, debian_13
from tests.rigs.hosts.hosts import NEEDS
from tests.rigs.hosts.installed import INSTALL, installed, manual
from tests.rigs.hosts.page import blocks, output_differences
from tests.setup.hosts.production_helpers import FOURTH, follow_the_pages


def test_every_code_block_has_a_marker() -> None:
    assert {block.kind for block in manual()} == {"file", "on", "application", "not run"}
    left_out = [block for block in manual() if block.kind == "not run"]
    others = [b.where for b in left_out if "apt-get install" not in b.text]
    assert others == [
        "it builds the package",
        "it copies files",
        "it needs an additional member",
    ]


def test_a_host_needs_three_commands() -> None:
    [block] = (b for b in blocks(INSTALL) if b.section[:1].isdigit() and "each host" in b.where)
    assert len(block.text.splitlines()) == 3 and not {";", "&", "|"} & set(block.text)


@pytest.mark.parametrize("above", ["", "<!-- at db1 -->", "<!-- shows -->"])
def test_a_block_without_a_valid_marker_is_rejected(above: str, tmp_path: Path) -> None:
    page = tmp_path / "page.md"
    page.write_text(
        f"## 1. One\n\n<!-- file a -->\n    date\n\n## Two\n\nThen\n{above}\n    reboot\n"
    )
    with pytest.raises(ValueError, match="line 10: "):
        blocks(page)


def test_what_a_page_shows_is_compared() -> None:
    said = "| db2 | 0/3000A8 |\n| db1 | 0/30 |\n 0.3 s  begun\ndone\n"
    assert not output_differences("| db1 |   0/4C8 |\n| db3 | 0/1F |\n1.2 s  begun\ndone", said)
    assert not output_differences("done\n…", said)
    assert output_differences("gone\n…", said) == ["not said: gone"]
    assert len(output_differences("done", said)) == 3


@pytest.fixture(scope="module")
def built(tmp_path_factory: pytest.TempPathFactory) -> packages.Packages:
    return packages.build(tmp_path_factory.mktemp("packages"))


@pytest.fixture(params=[12, pytest.param(13, marks=pytest.mark.needs("mmdebstrap"))])
def debian(request: pytest.FixtureRequest) -> Debian:
    return DEBIAN_12 if request.param == 12 else debian_13()


@pytest.mark.needs(*NEEDS)
def test_installed_hosts_fail_over_without_losing_a_commit(
    built: packages.Packages, tmp_path: Path
) -> None:
    with installed(built, tmp_path, spare={}) as demo, second_month.checked_writes(demo):
        second_month.fail_over(demo)


@pytest.mark.needs(*NEEDS)
def test_the_package_refuses_to_run_beside_an_old_agent(
    built: packages.Packages, tmp_path: Path
) -> None:
    with installed(built, tmp_path, spare={}) as demo:
        packages.upgrade_is_refused(demo)


@pytest.mark.needs(*NEEDS)
@pytest.mark.timeout(1200)
def test_an_application_writes_through_its_own_gate(
    built: packages.Packages, tmp_path: Path
) -> None:
    with installed(built, tmp_path, spare={"app1": 21}) as demo:
        app = demo.known["app1"]
        try:
            dsn = gate.install(demo, app)
            gate.check_access(demo, app, dsn)
            gate.check_restart(app, dsn)
            gate.check_shutdown(app)
            gate.check_pooler(demo, app, dsn)
            gate.check_power_cuts(demo, app, dsn)
        finally:
            print(app.logs())


@pytest.mark.needs(*NEEDS, "pgbackrest", "pgbouncer")
@pytest.mark.timeout(3600)
@pytest.mark.rotates("debian")
def test_an_operators_jobs_in_a_row(
    built: packages.Packages, tmp_path: Path, debian: Debian
) -> None:
    with installed(built, tmp_path, spare={}, debian=debian) as demo:
        second_month.do_jobs(demo)


@pytest.mark.needs(*NEEDS, "logrotate", "zookeeper")
@pytest.mark.timeout(3600)
@pytest.mark.rotates("debian")
def test_the_manuals_commands_work_as_written(
    built: packages.Packages, tmp_path: Path, debian: Debian
) -> None:
    with installed(built, tmp_path, spare=FOURTH, debian=debian) as demo:
        follow_the_pages(demo)
