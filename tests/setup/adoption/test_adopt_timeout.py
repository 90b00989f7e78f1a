"""The failover timeout that `pgregent adopt` leaves in the dynamic configuration."""

import json
import shlex
from typing import Any

import pytest

from pgregent.member.agent.dynamic_config import COPY_FILE
from pgregent.setup.adoption.scope import Scope
from tests.rigs.dcs.etcd_servers import EtcdServer
from tests.rigs.postgresql import pg
from tests.setup.adoption.adopt_one_host_helpers import Host, etcd, host, servers
from tests.setup.adoption.adopt_writes_helpers import (
    FOLLOWING,
    PAUSED,
    interrupt_after,
    primary,
    standby,
)
from tests.setup.adoption.stopped_hosts import STANDALONE, json_key, stopped_host, succeed

pytestmark = pytest.mark.needs("etcd")

__all__ = ["etcd", "host", "primary", "servers", "standby"]

OPTION = "--failover-timeout"


def timeout(host: Host) -> float | None:
    return json_key(host, "config").get("failover_timeout")


@pytest.mark.parametrize(
    ("config", "options", "expected"),
    [
        ({}, (), 20.7),
        ({"ttl": "60", "loop_wait": 5}, (), 55.7),
        # Patroni raises this ttl to 20, and then lowers loop_wait to 1.
        ({"ttl": 10}, (), 19.7),
        ({"failover_timeout": 4}, (), 4),
        ({"failover_timeout": 4}, (OPTION, " 6 "), 6),
        ({"primary_silence_timeout": 3}, (), 20.7),
        ({"primary_silence_timeout": 3, "synchronous_mode": False}, (), None),
        ({"synchronous_mode": False}, (), 20.7),
    ],
)
async def test_the_primarys_adoption_chooses_the_timeout(
    primary: Host, config: dict[str, Any], options: tuple[str, ...], expected: float | None
) -> None:
    primary.write(bootstrap={"dcs": {"ttl": 100}})
    primary.put(config={**PAUSED, **config})
    shown = await succeed(primary, "adopt", *options)
    assert timeout(primary) == expected
    assert f"_timeout: {expected or 3:g}" in shown
    command = ["pgregent", "edit-config", "-c", str(primary.file), "-s"]
    assert shlex.split(shown.splitlines()[-1])[:-1] == command


async def test_the_check_shows_the_timeout_and_writes_nothing(host: Host) -> None:
    before = host.revision()
    shown = await succeed(host, "adopt", "--check")
    assert "failover_timeout: 20.7" in shown and "up to 20 s" in shown
    assert "failover_timeout: 9" in await succeed(host, "adopt", "--check", OPTION, "9")
    assert host.revision() == before


async def test_later_hosts_get_the_timeout_and_cannot_change_it(
    primary: Host, standby: Host
) -> None:
    await succeed(primary, "adopt", OPTION, "9")
    before = primary.revision()
    for member in (primary, standby):
        done = await member.run("adopt", OPTION, "5")
        assert done.code == 2 and "failover_timeout=5" in done.err, done.message
    assert primary.revision() == before
    await succeed(standby, "adopt", OPTION, "9")
    assert json.loads((standby.state_dir / COPY_FILE).read_text())["failover_timeout"] == 9


async def test_a_later_host_does_not_bring_back_a_removed_timeout(
    primary: Host, standby: Host
) -> None:
    await succeed(primary, "adopt")
    primary.put(config=PAUSED)
    await succeed(standby, "adopt")
    assert timeout(standby) is None


async def test_the_timeout_is_written_before_the_register_and_a_repeated_run_keeps_it(
    primary: Host, monkeypatch: pytest.MonkeyPatch
) -> None:
    interrupt_after(monkeypatch, Scope.replace_register)
    assert (await primary.run("adopt", OPTION, "9")).code == 9
    assert timeout(primary) == 9
    await succeed(primary, "adopt")
    assert timeout(primary) == 9


async def test_a_standby_cluster(standby: Host) -> None:
    standby.put(config=FOLLOWING)
    await succeed(standby, "adopt")
    assert timeout(standby) == 20.7


@pytest.mark.parametrize(("options", "expected"), [((), None), ((OPTION, "7.5"), 7.5)])
async def test_a_standalone_server_gets_a_timeout_only_on_request(
    etcd: EtcdServer, servers: pg.Servers, options: tuple[str, ...], expected: float | None
) -> None:
    host = stopped_host(etcd, servers, "a")
    await succeed(host, "adopt", *STANDALONE, *options)
    await succeed(host, "adopt", "--standalone", *options)
    assert (await host.run("adopt", "--standalone", OPTION, "5")).code == 2
    assert timeout(host) == expected


async def test_a_bad_value_is_refused(primary: Host) -> None:
    before = primary.revision()
    for value in ("0", "-3", "6m", "nan", "", "3601"):
        done = await primary.run("adopt", OPTION, value)
        assert done.code == 2 and len(done.err.splitlines()) == 1, done.message
        assert OPTION in done.err and "from 1 to 3600" in done.err
    assert primary.revision() == before
