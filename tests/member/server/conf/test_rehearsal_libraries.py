"""Tests that a rehearsal's server preloads no library that runs jobs or subscriptions."""

from dataclasses import replace

import pytest

from pgregent.common.utilities.background_workers import PRELOADED, needs_restart, without_workers
from pgregent.member.server.conf import conf_files
from pgregent.member.server.server_config import Rehearsal
from pgregent.postgres.conf.setting_lines import parse_settings
from pgregent.postgres.formats import conf_format
from tests.member.server.monitor.liveness_helpers import primary
from tests.rigs.postgresql.members import Members


@pytest.mark.parametrize(
    ("given", "kept"),
    [
        ("", ""),
        ("auto_explain, pg_stat_statements", "auto_explain, pg_stat_statements"),
        ("pg_cron, auto_explain", "auto_explain"),
        ('auto_explain,"$libdir/pglogical.so", pg_cron_helper', "auto_explain, pg_cron_helper"),
    ],
)
def test_only_the_libraries_with_such_workers_are_left_out(given: str, kept: str) -> None:
    assert without_workers(given) == kept


def test_an_operators_other_change_causes_no_restart() -> None:
    assert needs_restart({PRELOADED: ("pg_cron", "")}, stops_subscriptions=False)
    assert needs_restart({PRELOADED: ("", "pg_cron")}, stops_subscriptions=False)
    pending = {PRELOADED: ("", "auto_explain"), "max_logical_replication_workers": ("4", "8")}
    assert not needs_restart(pending, stops_subscriptions=False)


async def test_the_libraries_are_left_out_wherever_they_are_configured(members: Members) -> None:
    config = (await primary(members)).config
    aside = config.state_dir / "aside.conf"
    rehearsal = Rehearsal(
        stops_subscriptions=False, discards_wal=False, omits_libraries=True, altered_file=aside
    )

    def preloaded(**parameters: str) -> str:
        conf_files.write_static(replace(config, rehearsal=rehearsal, parameters=parameters))
        return parse_settings(config.conf_file.read_text())[PRELOADED]

    with (config.conf_dir / conf_format.BASE_CONF).open("a") as base:
        base.write(f"{PRELOADED} = 'pg_cron, of_base'\n")
    assert preloaded() == "of_base"
    assert preloaded(shared_preload_libraries="pg_cron, of_agent") == "of_agent"
    aside.write_text(f"{PRELOADED} = 'pg_cron, altered'\n")
    assert preloaded(shared_preload_libraries="pg_cron, of_agent") == "altered"
