"""Tests the checks of a member whose configuration names files that only its clone will bring."""

from dataclasses import replace
from typing import Any

import pytest

from pgregent.common.utilities.atomic_files import make_dir
from pgregent.member.server.datadir.preflight import (
    check_configuration,
    check_no_new_files,
    check_start,
)
from pgregent.member.server.server_config import ServerConfig
from pgregent.postgres.programs.installation import postgres_version
from tests.member.server.conf.accepted_settings_helpers import config
from tests.rigs.postgresql.configs import config_with
from tests.rigs.refusals import refused

__all__ = ["config"]

pytestmark = pytest.mark.postgresql(15, 18)

OWN = ("host all all all scram-sha-256", "host replication all all scram-sha-256")
NAMES = (*OWN, "host all @names all md5")


@pytest.fixture
def empty(config: ServerConfig) -> ServerConfig:
    return config_with(config, data_dir=config.data_dir.with_name("empty"), pg_hba=OWN)


def naming_files(config: ServerConfig) -> list[dict[str, Any]]:
    data = config.data_dir
    changes: list[dict[str, Any]] = [
        {"pg_hba": NAMES},
        {"pg_hba": (*NAMES, f"host all all all md5 @{data}/options")},
        {"custom_conf": f"include '{data}/more.conf'\n".encode()},
        {"custom_conf": f"include_dir '{data}/conf.d'\n".encode()},
    ]
    if postgres_version(config.bin_dir).major == 15:  # The embedded server has no TLS.
        tls = {"ssl": "on", "ssl_cert_file": f"{data}/tls/own.crt"}
        encrypted = (*NAMES, "hostssl all all all scram-sha-256")
        return [*changes, {"parameters": {"ssl": "on"}, "pg_hba": encrypted}, {"parameters": tls}]
    return [*changes, *({"pg_hba": (*OWN, line)} for line in ("include more", "include_dir d"))]


async def test_a_missing_file_is_an_error_only_if_no_clone_brings_it(
    config: ServerConfig, empty: ServerConfig
) -> None:
    for changes in naming_files(empty):
        await check_configuration(config_with(empty, **changes))
        with refused("would_not_start", str(empty.data_dir)):
            await check_start(config_with(empty, **changes), is_new=True)
    for changes in naming_files(config):
        with refused("would_not_start"):
            await check_configuration(config_with(config, **changes))


async def test_other_errors_are_still_found(empty: ServerConfig) -> None:
    folder = empty.data_dir.with_name("etc")
    make_dir(folder, empty.owner)
    wrong = (*NAMES, "host all all all scram")
    errors: list[tuple[dict[str, Any], str]] = [
        ({"pg_hba": wrong}, "entry 4 of pg_hba"),
        ({"pg_hba": (*NAMES, "host all @../outside all md5")}, "outside"),
        ({"pg_hba": NAMES, "config_dir": folder}, f"{folder}/names"),
        ({"pg_hba": NAMES, "parameters": {"shared_preload_libraries": "absent"}}, "absent"),
        ({"custom_conf": f"include '{folder}/more.conf'\n".encode()}, "more.conf"),
    ]
    for changes, said in errors:
        with refused("would_not_start", said):
            await check_configuration(config_with(empty, **changes))


async def test_it_stores_no_change_that_names_a_further_file(empty: ServerConfig) -> None:
    before = config_with(empty, pg_hba=NAMES)
    await check_no_new_files(replace(before, parameters={"work_mem": "5MB"}), before)
    with refused("would_not_start", "typo"):
        await check_no_new_files(
            config_with(before, pg_hba=(*NAMES, "local all @typo peer")), before
        )
