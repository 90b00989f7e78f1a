"""Helpers that test_alerts.py shares with other tests."""

import subprocess
from pathlib import Path
from typing import Any

import yaml

ROOT = Path(__file__).parents[2]
ALERTS = ROOT / "deploy/monitoring/alerts.yml"


def run_promtool(
    folder: Path, rule_file: Path, cases: list[dict[str, Any]], every: str = "1m"
) -> None:
    tests = {"rule_files": [str(rule_file)], "evaluation_interval": every, "tests": cases}
    file = folder / "tests.yml"
    file.write_text(yaml.safe_dump(tests))
    command = ["promtool", "test", "rules", file]
    done = subprocess.run(command, check=False, capture_output=True, text=True)
    assert done.returncode == 0, done.stdout + done.stderr
