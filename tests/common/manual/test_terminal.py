"""Tests the addresses that commands print, and that the agent logs."""

import logging
import re
from pathlib import Path

import click
import pytest
import yaml
from click.testing import CliRunner

from pgregent.cli.main import COMMANDS, main
from pgregent.cli.options import print_rows
from pgregent.cli.terminal import echo_data, printing_addresses
from pgregent.common.manual.references import REFERENCE, folder
from pgregent.common.utilities.threads import start_thread
from pgregent.member.agent.log import FILE, configure_log, refer_to_manual_at
from pgregent.member.config.sections.log import Log
from pgregent.operations.client.find_manual import find_manual
from pgregent.operations.client.target import Target
from tests.common.manual.served import listening
from tests.rigs.api.members import LOOPBACK
from tests.rigs.ports import free_port

TEXT = "repair it; see docs/troubleshooting.md#archiving-fails"
IN_FILE = f"repair it; see {folder()}/troubleshooting.md (section: archiving fails)"


def test_without_an_agent_the_installed_file_is_named(capsys: pytest.CaptureFixture[str]) -> None:
    with printing_addresses():
        print(TEXT)
        click.echo(TEXT, err=True)
    assert capsys.readouterr() == (f"{IN_FILE}\n", f"{IN_FILE}\n")


def test_the_texts_of_users_stay_as_they_are(capsys: pytest.CaptureFixture[str]) -> None:
    own = "cat /srv/docs/backup.md docs/our-notes.md"
    with printing_addresses():
        click.echo(own)
        echo_data(TEXT)
    assert capsys.readouterr().out == f"{own}\n{TEXT}\n"


@pytest.mark.parametrize("form", ["json", "yaml"])
def test_rows_for_programs_stay_valid_and_keep_the_tags(
    capsys: pytest.CaptureFixture[str], form: str
) -> None:
    tags = {"runbook": "docs/backup.md"}
    with printing_addresses():
        print_rows(form, ("Why", "Tags"), [{"Why": TEXT, "Tags": tags}])
    assert yaml.safe_load(capsys.readouterr().out) == [{"Why": IN_FILE, "Tags": tags}]


def test_each_help_names_only_files_that_exist() -> None:
    named: list[str] = []
    for name in COMMANDS:
        text = CliRunner().invoke(main, [name, "--help"]).output
        assert not REFERENCE.search(text), name
        named += re.findall(r"\S*\.md\b", text)
    assert named and all(Path(path).is_absolute() and Path(path).is_file() for path in named)
    assert f" {folder()}\n" in CliRunner().invoke(main, ["--help"]).output


async def test_only_an_agent_that_serves_the_manual_is_named() -> None:
    async def found(**ports: int) -> str | None:
        agents = {name: (LOOPBACK, port) for name, port in ports.items()}
        target = Target(scope="main", origin="a test", agents=agents, key=bytes)
        return await start_thread(lambda: find_manual(target), "command")

    async with listening(has_manual=False) as old, listening() as new:
        assert await found(a=free_port(), b=old) is None
        assert await found(a=free_port(), b=old, c=new) == f"http://{LOOPBACK}:{new}/manual"


def test_the_log_names_the_agent_while_it_listens(tmp_path: Path) -> None:
    root = logging.getLogger()
    level = root.level
    configure_log(Log.model_validate({"dir": str(tmp_path)}))
    [handler] = (one for one in root.handlers if one.name == "pgregent")
    try:
        for url in ("https://db1:8008/manual", None):
            refer_to_manual_at(url)
            logging.getLogger("pgregent").warning("%s", TEXT)
            handler.flush()
    finally:
        root.removeHandler(handler)
        root.setLevel(level)
        handler.close()
    served, installed = (tmp_path / FILE).read_text().splitlines()
    assert served.endswith("see https://db1:8008/manual/troubleshooting#archiving-fails")
    assert installed.endswith(IN_FILE)
