"""The state that `adopt` and `release` save supersedes what an agent saved earlier."""

from dataclasses import replace
from pathlib import Path

import yaml

from pgregent.member.agent.state_file import StateFile
from pgregent.member.config.load import check_config
from pgregent.setup.adoption.scope import Scope
from tests.member.config.lab_report_helpers import REPORT
from tests.rigs.dcs.memory_dcs import MemoryDcs


def test_state_saved_by_a_command_supersedes_the_agents(tmp_path: Path) -> None:
    given = yaml.safe_load((REPORT / "postgres0.yml").read_text())
    given["postgresql"]["data_dir"] = str(tmp_path / "data")
    config, _ = check_config(yaml.safe_dump(given))
    assert config is not None
    scope = Scope(config, MemoryDcs(), {}, None, tmp_path)
    scope.state_dir.mkdir()
    agent = StateFile(scope.state_dir)
    promised = agent.load(config.name)
    for beats in range(5):
        agent.save(replace(promised, beats=beats))
    scope.store.load(config.name)
    scope.store.save(replace(promised, beats=99))
    assert StateFile(scope.state_dir).load(config.name).beats == 99
