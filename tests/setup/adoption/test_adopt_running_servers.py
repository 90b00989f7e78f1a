"""What `pgregent adopt` and `adopt --check` learn from servers that run, or have run."""

import signal

import pytest

from pgregent.postgres.conf import agent_files
from tests.rigs.dcs.etcd_servers import EtcdServer
from tests.rigs.ports import free_port
from tests.rigs.postgresql import pg
from tests.setup.adoption.adopt_one_host_helpers import CONFIG, Host, etcd, host, servers
from tests.setup.adoption.stopped_hosts import (
    configure_postgresql,
    json_key,
    member_key,
    succeed,
    write_data_file,
)

pytestmark = pytest.mark.needs("etcd")

__all__ = ["etcd", "host", "servers"]

ASYNCHRONOUS = {"pause": True, "maximum_lag_on_failover": 1_000_000}
KEPT_HBA = "host all all 127.0.0.1/32 scram-sha-256"
REPLICATION_HBA = "host replication all 127.0.0.1/32 scram-sha-256"


async def stream_through_slot(servers: pg.Servers, primary: pg.Pg, name: str, slot: str) -> None:
    standby = await servers.standby(name, primary)
    await primary.execute("SELECT pg_create_physical_replication_slot(%s, true)", slot)
    standby.set_role(agent_files.Role(upstream=standby.upstream(primary), slot=slot))
    await standby.execute("SELECT pg_reload_conf()")
    using = (
        "SELECT 1 FROM pg_replication_slots JOIN pg_stat_replication ON pid = active_pid "
        "WHERE slot_name = %s AND state = 'streaming' AND replay_lsn IS NOT NULL"
    )
    await pg.eventually(f"{name} uses its slot", lambda: primary.execute(using, slot))


def sections(output: str) -> dict[str, list[str]]:
    """Return the indented lines below each other line."""
    found: dict[str, list[str]] = {}
    title = ""
    for line in output.splitlines():
        if line.startswith("  "):
            found[title].append(line.strip())
        else:
            found[title := line] = []
    return found


def section(output: str, word: str) -> list[str]:
    (lines,) = (lines for title, lines in sections(output).items() if word in title)
    return lines


def warnings(output: str) -> list[str]:
    return [line for line in output.splitlines() if line.startswith("warning")]


async def test_an_asynchronous_primary_needs_a_standby_and_keeps_the_members_slots(
    host: Host, servers: pg.Servers
) -> None:
    host.remove("sync")
    stale = {"api_url": f"http://127.0.0.1:{free_port()}", "conn_url": "postgres://127.0.0.1"}
    host.put(config=ASYNCHRONOUS, leader="a", members__a=stale)
    await host.assert_refused("adopt", "no standby streams")
    await stream_through_slot(servers, host.server, "b", slot="b")
    await stream_through_slot(servers, host.server, "c", slot="foreign")
    await succeed(host, "adopt")
    assert json_key(host, "sync") == {"leader": "a", "sync_standby": None, "quorum": 0}
    assert (host.value("leader"), host.value("members/a")) == (None, None)
    assert member_key(host, "b") is not None and member_key(host, "c") is None


async def test_a_stopped_standby_is_adopted_as_the_primary_only_after_its_promotion(
    host: Host, servers: pg.Servers
) -> None:
    other = Host(host.etcd, await servers.standby("b", host.server))
    host.server.stop()
    other.server.stop()
    host.put(sync={"leader": "b"})
    (other.data_dir / "standby.signal").unlink()
    await other.assert_refused("adopt", "adopt the primary first")
    write_data_file(other, "standby.signal", "")
    await other.server.start()
    await other.server.execute("SELECT pg_promote()")
    await succeed(other, "adopt")
    register = other.register()
    assert register is not None
    assert [(term.term, term.parent) for term in register.terms] == [(1, 0), (2, 1)]
    assert register.terms[-1].start >= json_key(host, "status")["optime"]


async def test_a_primary_that_has_crashed_is_refused(host: Host) -> None:
    host.server.stop(signal.SIGQUIT)
    await host.assert_refused("adopt", "nor shut down cleanly")


async def test_the_check_lists_what_would_change(host: Host) -> None:
    parameters = {"work_mem": "1500kB", "temp_file_limit": "2GB", "vacuum_cost_delay": 0.5}
    host.put(config={**CONFIG, "postgresql": {"parameters": parameters}})
    host.put(leader="a")  # Patroni still runs.
    host.write(bootstrap={"users": {"admin": {}}})
    everyone = "host all,replication all all scram-sha-256"
    configure_postgresql(host, pg_hba=[KEPT_HBA.replace(" ", "   "), everyone])
    shown = await succeed(host, "adopt", "--check")
    changed = section(shown, "parameters")
    assert {
        "work_mem: 4MB -> 1500kB",
        "shared_buffers: 16MB -> 128MB",
        "temp_file_limit: -1 -> 2GB",
        "vacuum_cost_delay: 0 -> 0.5ms",
        "cluster_name: empty -> a",
    } <= set(changed)
    assert not [line for line in changed if line.startswith(("port:", "data_directory:"))]
    assert section(shown, "pg_hba.conf") == [REPLICATION_HBA]
    assert "bootstrap.users" in section(shown, "ignored")[0]
    assert any("NAME@ID" in line for line in section(shown, "other changes"))
    assert "network" in shown and not warnings(shown)


async def test_the_check_names_the_subscriptions_that_would_wait_for_a_standby(host: Host) -> None:
    async def about_subscriptions(**config: object) -> list[str]:
        host.put(config={**CONFIG, **config})
        changes = section(await succeed(host, "adopt", "--check"), "other changes")
        return [line for line in changes if "subscription" in line]

    assert not await about_subscriptions()
    async with host.server.session() as conn:
        for name, level in {"weak": "off", "exempt": "local", "strong": "remote_apply"}.items():
            await conn.execute(
                f"CREATE SUBSCRIPTION {name} CONNECTION 'host=127.0.0.1' PUBLICATION p"
                f" WITH (connect = false, synchronous_commit = {level})".encode()
            )
    change, price = await about_subscriptions(asynchronous_subscriptions=["exempt"])
    assert '"weak"' in change and "asynchronous_subscriptions" in price
    assert not await about_subscriptions(asynchronous_subscriptions=["exempt", "weak"])
    levels = await host.server.execute("SELECT subsynccommit FROM pg_subscription ORDER BY oid")
    assert levels == [("off",), ("local",), ("remote_apply",)]


async def test_the_check_warns_of_a_subscription_with_pglogical(host: Host) -> None:
    host.put(config=CONFIG)
    for origin in ("pgl_shop_old_moving", "pg_16384"):
        await host.server.execute(
            "INSERT INTO pg_replication_origin SELECT count(*) + 1, %s FROM pg_replication_origin",
            origin,
        )
    (warning,) = warnings(await succeed(host, "adopt", "--check"))
    assert "pgl_shop_old_moving" in warning and "pg_16384" not in warning


async def test_the_check_does_not_mistake_its_own_sessions_settings_for_the_servers(
    host: Host,
) -> None:
    host.server.configure(
        synchronous_commit="local",
        log_statement="ddl",
        bytea_output="escape",
        wal_buffers=-1,  # PostgreSQL replaces this value by one of its own.
    )
    await host.server.execute("SELECT pg_reload_conf()")
    await host.server.execute("ALTER ROLE admin SET work_mem = '1GB'")
    parameters = {"log_statement": "ddl", "jit": "off", "work_mem": "4MB"}
    host.put(config={**CONFIG, "postgresql": {"parameters": parameters}})
    changed = section(await succeed(host, "adopt", "--check"), "parameters")
    expected = {"synchronous_commit: local -> on", "jit: on -> off", "bytea_output: escape -> hex"}
    assert expected <= set(changed)
    unchanged = ("log_statement:", "work_mem:", "wal_buffers:")
    assert not [line for line in changed if line.startswith(unchanged)]


async def test_the_check_warns_if_lag_would_prevent_an_asynchronous_failover(
    host: Host, servers: pg.Servers
) -> None:
    host.put(config=ASYNCHRONOUS)
    shown = await succeed(host, "adopt", "--check")
    assert len(warnings(shown)) == 1 and "NAME@ID" not in shown
    assert section(shown, "pg_hba.conf") == ["nothing"], "the operator manages the file"
    standby = await servers.standby("b", host.server)
    assert len(warnings(await succeed(host, "adopt", "--check"))) == 1
    standby.signal_all(signal.SIGSTOP)
    await host.server.execute("CREATE TABLE bulk AS SELECT generate_series(1, 50000)")
    assert len(warnings(await succeed(host, "adopt", "--check"))) == 2


async def test_a_standalone_server_keeps_its_limits_and_must_accept_the_agents_login(
    etcd: EtcdServer, servers: pg.Servers
) -> None:
    alone = Host(etcd, await servers.primary("a", max_connections=123))
    wrong = {"username": pg.SUPERUSER, "password": "mistyped"}
    configure_postgresql(alone, authentication={"superuser": wrong, "replication": wrong})
    done = await alone.run("adopt", "--standalone")
    assert done.code == 2 and "postgresql.authentication.superuser" in done.err, done.message
    alone.write()
    await succeed(alone, "adopt", "--standalone")
    assert json_key(alone, "config")["postgresql"]["parameters"]["max_connections"] == 123
