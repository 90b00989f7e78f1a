"""Tests that daily commands start quickly: imports are most of their time."""

import subprocess
import sys

DAILY = ("list", "why", "top", "dsn", "history", "doctor", "switchover", "pause", "edit_config")
FOR_A_FILE = ("member.config.client", "member.agent.open_dcs", "member.api.tls")
"""What a command loads later, to find the cluster of a configuration file."""
OF_AGENTS = {
    "aiohttp",
    "psycopg",
    "pgregent.core.state",
    "pgregent.core.effects",
    "pgregent.core.events",
}


def test_daily_commands_load_nothing_that_only_agents_need() -> None:
    modules = [f"pgregent.{name}" for name in (*(f"cli.{name}" for name in DAILY), *FOR_A_FILE)]
    program = f"import sys, {', '.join(modules)}; print(*sys.modules)"
    imported = set(subprocess.check_output([sys.executable, "-c", program], text=True).split())
    assert imported >= set(modules)
    assert imported & OF_AGENTS == set()
