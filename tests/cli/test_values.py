"""Tests that all options of one kind read the same durations and sizes."""

import re
from pathlib import Path

import click
import pytest
from click.testing import CliRunner

from pgregent.cli import values
from pgregent.cli.list import list_members
from pgregent.cli.main import main
from pgregent.cli.report import parse_since
from pgregent.common.utilities.sizes import parse_size
from pgregent.member.config.dynamic import FAILOVER_TIMEOUT_MAX
from pgregent.member.config.schema import HOLD_TIMEOUT_MAX
from tests.rigs.refusals import refused
from tests.tools.docs.command_tables import all_commands, name_of

PAGE = Path(__file__).parents[2] / "docs" / "commands.md"
OPTIONS = {
    f"{name_of(context)} {param.opts[-1]}": (param, param.make_metavar(context).split("|"))
    for context in all_commands()
    for param in context.command.params
    if isinstance(param, click.Option) and not param.is_flag
}
DURATIONS = {name: option for name, (option, kinds) in OPTIONS.items() if kinds == ["DURATION"]}
SIZES = {name: option for name, (option, kinds) in OPTIONS.items() if kinds == ["SIZE"]}
KINDS = ("DURATION", "SIZE", "TIME")
SUGGESTS_A_KIND = re.compile(
    r"\b(time|timeout|interval|delay|wait|watch|hold|since|until|after|age|ttl|scheduled|size"
    r"|seconds|minutes|hours|days|ms|bytes|[kmg]b)\b",
    re.IGNORECASE,
)


def test_no_option_has_a_parser_of_its_own() -> None:
    for name, (option, kinds) in OPTIONS.items():
        assert not isinstance(option.type, click.types.FloatParamType | click.DateTime), name
        if SUGGESTS_A_KIND.search(" ".join((*option.opts, *kinds))):
            assert set(kinds) <= set(KINDS), f"{name} needs a type from cli/values.py"
        if kinds in (["DURATION"], ["SIZE"]):
            assert isinstance(option.type, values.Value), name
    times = {option.opts[-1] for option, kinds in OPTIONS.values() if "TIME" in kinds}
    assert times == {"--scheduled", "--since", "--time"}, "add the option to test_typed_times.py"


@pytest.mark.parametrize("kind", KINDS)
def test_the_manual_names_all_options_of_a_kind(kind: str) -> None:
    [row] = (line for line in PAGE.read_text().splitlines() if line.startswith(f"| `{kind}` |"))
    expected = {option.opts[-1] for option, kinds in OPTIONS.values() if kind in kinds}
    assert set(re.findall(r"--[a-z-]+", row)) == expected


@pytest.mark.parametrize("name", DURATIONS)
def test_each_duration_reads_each_form(name: str) -> None:
    option = DURATIONS[name]
    for text in ("90", "90.0", "9e1", "+90", "90s", " 90 S ", "90000ms", "1.5min", "0.025h"):
        assert option.type.convert(text, option, None) == 90, text
    for text in ("", "s", "-1", "nan", "5m", "1h30min", "1,5", "5 MB", "soon"):
        with refused("", option.opts[-1]):
            option.type.convert(text, option, None)


@pytest.mark.parametrize("text", ["86400s", "1440 MIN", " 24h", "1d", "1.0D"])
def test_since_reads_the_same_durations(text: str) -> None:
    assert parse_since(text, 100_000) == 100_000 - 86_400


@pytest.mark.parametrize(("words", "seconds"), [([], None), (["-W"], 2), (["-w", "500ms"], 0.5)])
def test_the_two_options_for_watching(words: list[str], seconds: float | None) -> None:
    assert list_members.make_context("list", words).params["every"] == seconds


def test_the_limits_are_those_of_the_configuration() -> None:
    limits = {values.FAILOVER_TIMEOUT: FAILOVER_TIMEOUT_MAX, values.HOLD_TIMEOUT: HOLD_TIMEOUT_MAX}
    for kind, most in limits.items():
        assert kind.convert(most, None, None) == most
        with refused(""):
            kind.convert(most + 0.1, None, None)


@pytest.mark.parametrize("name", SIZES)
def test_each_size_reads_each_form(name: str) -> None:
    option = SIZES[name]
    for text in ("16MB", " 16 mb ", "16384kB", "0.015625GB", "16Mi", "16MiB"):
        assert option.type.convert(text, option, None) in (16, "16Mi"), text
    for text in ("", "MB", "-16MB", "16 megs", "16s", "16g"):
        with refused("", option.opts[-1]):
            option.type.convert(text, option, None)


def test_sizes_without_a_unit_and_kubernetes_quantities_keep_their_meaning() -> None:
    assert values.WAL_SEGMENT_SIZE.convert("4", None, None) == 4
    for text, size in {"1000": 1000, "20G": 20 * 10**9, "1.5Gi": 3 << 29, "2000m": 2}.items():
        assert values.VOLUME_SIZE.convert(text, None, None) == text
        assert parse_size(text) == size


@pytest.mark.parametrize(
    "line",
    [
        "list --watch 0",
        "restart --timeout 5m",
        "init --wal-segment-size 3",
        "kubernetes grow --size x",
    ],
)
def test_a_bad_value_gives_one_message(line: str) -> None:
    done = CliRunner().invoke(main, line)
    [message] = done.output.splitlines()
    assert done.exit_code == 2 and line.split()[-2] in message
