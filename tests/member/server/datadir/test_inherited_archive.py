"""A new cluster from a backup does not archive with the settings of the backup's cluster."""

import json
from dataclasses import replace

import pytest

from pgregent.member.server.datadir import inherited_archive
from pgregent.member.server.datadir.dynamic_copy import COPY_FILE
from pgregent.member.server.saved import incidents
from pgregent.member.server.server_config import ServerConfig
from pgregent.postgres.conf.setting_lines import parse_settings
from pgregent.postgres.formats.conf_format import AUTO_CONF, BASE_CONF
from tests.operations.backups.restore.files import member_in, write
from tests.rigs.postgresql import pg

pytestmark = pytest.mark.postgresql(15)

ON, OFF = "archive_mode = on\n", "archive_mode = off\n"


@pytest.fixture
def config(servers: pg.Servers) -> ServerConfig:
    return member_in(servers.root, bin_dir=servers.bin_dir, owner=servers.owner)


def dynamic(**parameters: object) -> str:
    return json.dumps({"postgresql": {"parameters": parameters}})


@pytest.mark.parametrize("file", [BASE_CONF, AUTO_CONF])
async def test_only_the_archive_settings_of_the_backup_end(config: ServerConfig, file: str) -> None:
    theirs = f"{ON}archive_command = 'push'\narchive_library = 'module'\nwork_mem = '7MB'\n"
    restored = write(
        config.data_dir.with_name("restored"), {BASE_CONF: "", AUTO_CONF: "", file: theirs}
    )
    await inherited_archive.leave(config, restored)
    text = "\n".join((restored / name).read_text() for name in (BASE_CONF, AUTO_CONF))
    found = parse_settings(text)
    assert (found["archive_mode"], found["archive_command"]) == ("off", "")
    assert (found["archive_library"], found["work_mem"]) == ("", "7MB")


@pytest.mark.parametrize(
    ("files", "parameters", "is_reported"),
    [
        ({COPY_FILE: dynamic(archive_mode="on")}, {}, True),
        ({COPY_FILE: dynamic(archive_mode=True)}, {}, True),
        ({COPY_FILE: dynamic(archive_mode="on")}, {"archive_mode": "off"}, False),
        ({COPY_FILE: dynamic(archive_mode=False), BASE_CONF: ON}, {}, False),
        ({COPY_FILE: dynamic(archive_mode="on"), AUTO_CONF: OFF}, {}, False),
        ({COPY_FILE: dynamic()}, {}, False),
        ({COPY_FILE: "{", BASE_CONF: ON}, {}, True),
        ({BASE_CONF: OFF, AUTO_CONF: ON}, {}, True),
    ],
)
async def test_a_new_cluster_that_has_stopped_archiving_unnoticed_is_reported(
    config: ServerConfig,
    files: dict[str, str],
    parameters: dict[str, str],
    is_reported: bool,
) -> None:
    restored = write(config.data_dir.with_name("restored"), files)
    await inherited_archive.leave(replace(config, parameters=parameters), restored)
    kinds = [problem.kind for problem in incidents.current(config.state_dir)]
    assert kinds == ["archive_gap"] * is_reported
