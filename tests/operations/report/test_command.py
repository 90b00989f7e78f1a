"""Tests `pgregent report` against the agents' real routes, with members and files that fail."""

import asyncio
import json
import logging
import os
import platform
import re
import shutil
import socket
import ssl
import stat
import time
import urllib.error
import urllib.request
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
import yaml
from aiohttp import web
from click.testing import CliRunner

from pgregent import __version__
from pgregent.cli.main import main
from pgregent.cli.report import parse_since
from pgregent.common.adapters.peers.auth import derive_key
from pgregent.common.client import statuses
from pgregent.common.messages.report import ClockReading, MemberPart, ReadClock, ReadMember
from pgregent.common.messages.signing import REPORT
from pgregent.core.codec import encode
from pgregent.core.errors import Refused
from pgregent.member.agent.log import copying_log
from pgregent.member.agent.state_file import StateFile
from pgregent.member.api.signed.route import Served, signed_route
from pgregent.operations.client.cluster_dir import ClusterDir, Node, Server, save_cluster
from pgregent.operations.report import archive as archives
from pgregent.operations.report import collect, endpoints, place
from pgregent.operations.report.logs import format_time
from tests.operations.report.agents import BEGAN, KEY, NAMES, Agents
from tests.rigs.api.members import N2, REGISTER, STANDBY, record
from tests.rigs.dcs.etcd_servers import EtcdServer, to_base64
from tests.rigs.report_archives import unpack
from tests.rigs.waiting import until

EVENT = {"v": 1, "ts": BEGAN + 3, "event": "primary", "member": "n2", "why": "it won", "term": 4}


def snapshot(folder: Path) -> dict[Path, bytes]:
    return {file: file.read_bytes() for file in folder.rglob("*") if file.is_file()}


def test_a_healthy_cluster(agents: Agents) -> None:
    agents.store(register=encode(replace(REGISTER, seq=99)))
    (agents.state_dir("n1") / "dynamic.json").write_text('{"ttl": 31}')
    (agents.state_dir("n2") / "dynamic.json").write_text('{"ttl": 32}')
    agents.append("n3", "stalls.json", {"longest": 0.4})
    agents.serve(*NAMES, server_version=lambda: 150004)
    before = snapshot(agents.base / "nodes")

    taken = agents.report()
    archive = taken.archive
    assert taken.code == 0 and stat.S_IMODE(taken.path.stat().st_mode) == 0o600
    assert snapshot(agents.base / "nodes") == before
    assert next(iter(archive.files)) == "README.txt"
    assert archive.section("Missing") == ["nothing"] and "lacks" not in taken.message
    assert "n1 is primary" in archive.section("State")[0]
    members = archive.section("Members")
    assert members[0].startswith(f"n1 on {socket.gethostname()}: leader")
    versions = f"pgregent {__version__}, PostgreSQL 15.4, Python {platform.python_version()}, "
    versions += f"OpenSSL {ssl.OPENSSL_VERSION.split()[1]}, "
    assert sum(line.startswith(versions) for line in members) == 3
    assert format_time(BEGAN) in members[2]
    assert re.fullmatch(r"SQLite: version 3[\d.]+", *archive.section("DCS"))
    assert json.loads(archive.files["register.json"])["seq"] == 99
    assert archive.files["dynamic.yml"] == "ttl: 31\n"
    assert [name for name in archive.files if "/dynamic" in name] == ["members/n2/dynamic.yml"]
    assert json.loads(archive.files["members/n3/stalls.json"]) == {"longest": 0.4}
    assert json.loads(archive.files["members/n2/status.json"])["name"] == "n2"
    assert yaml.safe_load(archive.files["members/n2/agent.yml"])["name"] == "n2"
    assert "n2 was killed" in archive.files["history.txt"]
    assert "if n1 failed now" in archive.files["why.txt"]
    assert "background work of n2" in archive.files["doctor.txt"]
    described = {line.partition(":")[0] for line in archive.section("Files") if ":" in line}
    assert described == {re.sub("/n./", "/*/", name) for name in archive.files} - {"README.txt"}
    assert "--postgresql-log" in archive.section("Files")[-1]


def test_the_logs_are_merged_in_order_of_time(agents: Agents) -> None:
    agents.log("n1", "too old", BEGAN - 7200)
    agents.log("n1", "fourth\n2027-01-01 with two lines", BEGAN + 4)
    agents.log("n2", "first", BEGAN + 1)
    agents.append("n2", "events.jsonl", EVENT | {"outage_ms": 150})
    for at in (3.001, 5):  # An event is logged too, but the later line is no repetition.
        agents.log("n2", "n2: primary (term 4): it won", BEGAN + at)
    second = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(BEGAN + 2))
    agents.append("n1", "guard.log", {"version": 1, "time": second, "event": "stop", "pid": 7})
    agents.serve("n1", "n2")
    lines = agents.report("n1", "--since", "1h").archive.files["timeline.log"].splitlines()
    assert lines[2:] == [
        f"{format_time(BEGAN + 1)} n2 info    first",
        f"{format_time(BEGAN + 2)} n1 guard   stop pid=7",
        f"{format_time(BEGAN + 3)} n2 event   primary (term 4): it won",
        "    outage_ms=150",
        f"{format_time(BEGAN + 4)} n1 info    fourth",
        "    2027-01-01 with two lines",
        f"{format_time(BEGAN + 5)} n2 info    n2: primary (term 4): it won",
    ]
    assert format_time(86400.25) == "1970-01-02 00:00:00.250"


def test_the_clocks_are_compared(agents: Agents) -> None:
    delays = [0.0, 0.2, 0.0]

    async def clock(_: ReadClock) -> ClockReading:
        await asyncio.sleep(delays.pop())
        return ClockReading(now=time.time() - 100)

    async def part(_: ReadMember) -> MemberPart:
        return MemberPart(name="n2", documents={"../../evil": 1})

    key = derive_key(KEY, "demo")
    agents.serve("n1")
    agents.serve(
        "n2", instead=[signed_route(key, Served(ReadClock, clock), Served(ReadMember, part))]
    )
    archive = agents.report().archive
    spread, first, second, third = archive.section("Clocks")
    numbers = [
        [float(n) for n in re.findall(r"-?\d+\.\d+", line)] for line in (spread, first, second)
    ]
    assert [round(found[0]) for found in numbers] == [100, 0, -100]
    assert 0 <= numbers[2][1] < 0.1 and third == "n3: not measured"
    assert not any(".." in name.split("/") for name in archive.files)


def test_with_everything_down_this_hosts_files_are_read(agents: Agents) -> None:
    (agents.state_dir("n1") / "dynamic.json").write_text('{"ttl": 32}')
    (agents.state_dir("n1") / "stalls.json").write_text("{")
    (agents.state_dir("n1") / "incidents.json").mkdir()
    (data := agents.file("n1").with_name("data")).mkdir()
    (data / "PG_VERSION").write_text("15\n")
    agents.write_file("n1", log={"level": "error"})
    taken = agents.report()
    archive = taken.archive
    assert taken.code == 0 and not agents.dcs_file.exists()
    assert archive.texts_of("n1") == ["the log of n1"] and not archive.texts_of("n2")
    assert archive.lacks("n2:", "logs", str(agents.ports["n2"])) and "n2: its" in taken.message
    assert archive.lacks("n1:", "status") and not archive.lacks("n1:", "logs")
    assert not archive.lacks("unexpected error")
    for what in ("DCS's keys", "why, doctor", "stalls.json", "incidents.json", "log.level"):
        assert archive.lacks(what)
    assert archive.lacks("register.json", "n1") and archive.lacks("dynamic.yml", "n1")
    assert json.loads(archive.files["register.json"])["seq"] == REGISTER.seq
    assert archive.files["dynamic.yml"] == "ttl: 32\n"
    assert "PostgreSQL 15," in archive.section("Members")[1]
    assert archive.section("DCS") == ["unknown"] and "doctor" not in taken.message.split("lacks")[0]


def test_the_state_directory_tells_the_other_agents_and_the_newest_register(agents: Agents) -> None:
    store = StateFile(agents.state_dir("n2"))
    store.save(replace(store.load("n2"), register=replace(REGISTER, seq=99)))
    agents.serve("n1")
    archive = agents.report("n2").archive
    assert {name for _, name, *_ in archive.timeline} == {"n1", "n2"}
    assert json.loads(archive.files["register.json"])["seq"] == 99


@pytest.mark.parametrize("has_other_member", [True, False])
def test_a_members_file_on_another_host(agents: Agents, has_other_member: bool) -> None:
    """All members may have the same data_dir."""
    shutil.rmtree(agents.state_dir("n1"))
    if has_other_member:
        agents.state_dir("n2").rename(agents.state_dir("n1"))
    taken = agents.report()
    assert taken.code == 1 and not taken.archive.timeline
    assert taken.archive.lacks("n1:", "logs") and taken.archive.lacks("the register")
    assert taken.archive.lacks("the dynamic configuration")
    agents.serve("n1", "n3")
    assert agents.report().archive.texts_of("n3") == ["the log of n3"]


def test_a_damaged_state_and_dcs_are_named(agents: Agents) -> None:
    for slot in agents.state_dir("n1").glob("state.*"):
        slot.write_text("damaged")
    agents.store(register=b"[]")
    archive = agents.report().archive
    assert archive.lacks("n1:", "saved state") and archive.lacks("register:", "not a JSON object")
    assert archive.texts_of("n1") and archive.files["dynamic.yml"] == "ttl: 31\n"

    for file in agents.base.glob("dcs.sqlite*"):
        file.write_text("no database" * 100)
    agents.serve("n1", "n2")
    archive = agents.report().archive
    assert archive.lacks("list of members") and archive.lacks("the DCS's keys")
    assert archive.texts_of("n2")


def test_an_empty_dcs_is_named(agents: Agents) -> None:
    agents.store()
    agents.write_file("n1", namespace="/other")
    assert agents.report().archive.lacks("/other/demo/config", "does not exist")


def test_an_agent_that_refuses_gives_what_its_other_routes_have(agents: Agents) -> None:
    async def refuse(_: web.Request) -> web.Response:
        return web.Response(status=403, text="Access is denied")

    async def config(_: web.Request) -> web.Response:
        return web.json_response({"ttl": 33, "unknown": "private"})

    routes = [web.post(REPORT, refuse), web.get("/config", config)]
    agents.serve("n1", "n2", instead=routes, events=[EVENT | {"ts": 1}, EVENT])
    archive = agents.report().archive
    assert archive.lacks("n2:", "logs", "Access is denied")
    assert archive.texts_of("n2") == ["primary (term 4): it won"]
    assert archive.texts_of("n1") == ["the log of n1"] and not archive.lacks("n1:", "logs")
    assert archive.files["dynamic.yml"] == "ttl: 33\nunknown: (hidden)\n"


def test_nothing_is_served_without_the_key(agents: Agents) -> None:
    agents.write_file("n2", pgregent={"key": "another key"})
    agents.serve("n1", "n2")
    archive = agents.report().archive
    assert archive.lacks("n2:", "another key") and not archive.texts_of("n2")
    url = f"http://127.0.0.1:{agents.ports['n1']}{REPORT}"
    with pytest.raises(urllib.error.HTTPError, match="401"):
        urllib.request.urlopen(url, b'{"action": "read", "since": 0}', timeout=30)


@pytest.mark.parametrize("has_key", [True, False])
def test_a_file_that_is_no_members(agents: Agents, has_key: bool) -> None:
    own = {"peers": {"n1": f"127.0.0.1:{agents.ports['n1']}"}} | ({"key": KEY} if has_key else {})
    document = {"scope": "demo", "local": {"path": str(agents.dcs_file)}, "pgregent": own}
    (file := agents.base / "ctl.yml").write_text(yaml.safe_dump(document))
    agents.serve("n1", "n2")
    archive = agents.command("-c", str(file)).archive
    assert not archive.lacks("invalid") and "members/n2/status.json" in archive.files
    assert (
        bool(archive.texts_of("n2")) == has_key != archive.lacks("n2:", "lacks the cluster's key")
    )
    assert [line[:2] for line in archive.section("Clocks")][-3:] == list(NAMES)
    assert "command" not in "".join(archive.section("Members"))


def test_a_frozen_agent_and_nonsense_cost_only_their_parts(
    agents: Agents, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def hang(request: web.Request) -> web.Response:
        if (await request.json())["action"] == "read":
            await asyncio.Event().wait()
        return web.Response(text="nonsense")

    async def nonsense(_: web.Request) -> web.Response:
        return web.Response(text="nonsense")

    monkeypatch.setattr(collect, "MEMBER_S", 0.05)
    agents.serve("n2", instead=[web.post(REPORT, hang)])
    agents.serve("n3", instead=[web.post(REPORT, nonsense)])
    archive = agents.report().archive
    assert archive.lacks("n2:", "no answer within") and archive.lacks("n3:", "encrypted")
    assert archive.texts_of("n1")


def test_a_hung_disk_takes_one_thread_of_the_agent(
    agents: Agents, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A pipe that nobody has opened stands in for the disk."""
    agents.serve("n2", events=[EVENT])
    os.mkfifo(pipe := agents.state_dir("n2") / "state.0.json")
    with monkeypatch.context() as patched:
        patched.setattr(endpoints, "READ_S", 0.02)
        archive = agents.report().archive
    assert archive.lacks("n2:", "in time")
    assert archive.texts_of("n2") == ["primary (term 4): it won"]
    pipe.rename(pipe := agents.base / "pipe")
    assert agents.report().archive.lacks("n2:", "in time")
    pipe.write_text("")
    until(
        "the agent reads again", lambda: "the log of n2" in agents.report().archive.texts_of("n2")
    )


@pytest.mark.parametrize(
    ("mistake", "named"),
    [
        ({"postgresql": {"pre_promote": "fence 'plain"}}, "postgresql.pre_promote"),
        ({"pgregent": {"plain": 1}}, "unknown_key"),
    ],
)
def test_an_invalid_file_is_named_without_its_text(
    agents: Agents, mistake: dict[str, Any], named: str
) -> None:
    agents.serve("n1", "n2")
    for name in NAMES:
        agents.write_file(name, **mistake)
    for name in ("n1", "n3"):
        taken = agents.report(name)
        archive = taken.archive
        assert archive.lacks(f"{name}:", "invalid", "line", named)
        assert archive.lacks("n2:", "configuration file", "invalid")
        assert "plain" not in archive.everything + taken.message
        assert archive.texts_of(name) and "members/n2/agent.yml" in archive.files
    assert "members/n3/agent.yml" not in archive.files


def test_a_file_that_has_changed_since_the_start(agents: Agents) -> None:
    agents.serve("n2")
    agents.write_file("n2", ctl={"auth": "me:plain"})
    agents.log("n2", "rejected plain")
    archive = agents.report().archive
    assert archive.lacks("n2:", "has changed") and "plain" not in archive.everything


def test_a_file_without_a_name_or_without_a_valid_dcs(agents: Agents) -> None:
    agents.write_file("n1", name=None)
    assert agents.report().archive.lacks("invalid", "name [missing_key]")
    agents.write_file("n1", postgresql={"data_dir": "/"})
    assert not agents.report().archive.lacks("unexpected error")
    agents.write_file("n1", local={"path": ["plain"]})
    archive = agents.report().archive
    assert archive.lacks("n1:", "local.path") and archive.lacks("another member's file")
    assert archive.texts_of("n1") and archive.lacks("the DCS's keys")


def test_a_cluster_without_any_password(agents: Agents) -> None:
    for name in NAMES:
        agents.write_file(name, pgregent=None)
    agents.serve("n1", "n2")
    assert agents.report().archive.texts_of("n2")


def test_a_member_without_an_address_is_named(agents: Agents) -> None:
    shutil.rmtree(agents.state_dir("n1"))
    agents.url = lambda _: ""
    agents.serve("n1")
    assert agents.report().archive.lacks("n3:", "any address")


def test_a_file_that_is_not_yaml(agents: Agents) -> None:
    agents.file("n1").write_text("name: n1\npassword: *plain\n")
    taken = agents.report()
    assert taken.code == 1 and taken.archive.lacks("line 2", "invalid_yaml")
    assert "plain" not in taken.archive.everything + taken.message


def test_a_stopped_cluster_of_up(agents: Agents, monkeypatch: pytest.MonkeyPatch) -> None:
    nodes = tuple(Node(name=name, port=1, rest_port=port) for name, port in agents.ports.items())
    server = Server(source="system", bin_dir="/", version="15.1", run_dir="/")
    ports = {"entry_port": 1, "entry_ro_port": 2}
    save_cluster(
        ClusterDir(
            path=agents.base,
            scope="demo",
            nodes=nodes,
            server=server,
            hold_timeout=1,
            created=0,
            **ports,
        )
    )
    (agents.base / "secrets").mkdir()
    (agents.base / "secrets" / "app").write_text("plain\n")
    agents.log("n3", f"has plain and {KEY}")
    agents.file("n1").write_text("{")
    agents.file("n3").unlink()
    agents.store()
    monkeypatch.setenv("PGREGENT_CONFIG_FILE", "/absent")
    archive = agents.command("-d", str(agents.base)).archive
    assert {name for _, name, *_ in archive.timeline} == set(NAMES)
    assert archive.lacks("n1:", "invalid_yaml") and archive.lacks("n3:", "could not read")
    assert not archive.lacks("DCS") and archive.texts_of("n3")[-1] == "has (hidden) and (hidden)"


def test_the_environments_file_and_standard_output(
    agents: Agents, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("PGREGENT_CONFIG_FILE", str(agents.file("n2")))
    monkeypatch.chdir(agents.base)
    done = CliRunner().invoke(main, ["report", "-o", "-"])
    assert unpack(done.stdout_bytes).texts_of("n2") and not list(agents.base.glob("*.gz"))
    assert CliRunner().invoke(main, ["report"]).exit_code == 0
    (path,) = agents.base.glob("pgregent-report-demo-*Z.tar.gz")
    assert unpack(path.read_bytes()).texts_of("n2")


def test_the_servers_log_is_described_as_users_data(agents: Agents) -> None:
    (log := agents.file("n1").with_name("log")).mkdir()
    (log / "postgresql.log").write_text("a row\n")
    assert "a row" not in agents.report().archive.everything
    archive = agents.report("n1", "--postgresql-log").archive
    assert archive.files["members/n1/postgresql.log"] == "a row\n"
    assert re.match(r"members/\*/postgresql.log: .*users' data", archive.section("Files")[-1])
    (log / "postgresql.log").unlink()
    assert agents.report("n1", "--postgresql-log").archive.lacks("n1: PostgreSQL's log")


def test_bad_input_is_refused_before_anything_is_collected(agents: Agents) -> None:
    (link := agents.base / "link").symlink_to(agents.base / "absent")
    before = snapshot(agents.base)
    for options in (
        ("-o", str(agents.file("n1"))),
        ("-o", str(link)),
        ("-o", str(agents.base / "absent" / "report.tar.gz")),
        ("-o", str(agents.file("n1") / "report.tar.gz")),
        ("-c", str(agents.base / "absent.yml")),
        ("-d", str(agents.base)),
        ("--since", "yesterday"),
    ):
        taken = agents.report("n1", *options)
        assert taken.code == 2 and len(taken.message.splitlines()) == 1, options
    with pytest.raises(Refused):
        archives.save(agents.file("n1"), b"")
    assert snapshot(agents.base) == before


def test_since() -> None:
    now = 86400.0 * 10
    assert parse_since(" 90 min ", now) == now - 5400 and parse_since("100d", now) == 0
    for text in ("1970-01-02 00:00Z", "1970-01-02T02:00+02:00", "1970-01-02 00:00:00.000 UTC"):
        assert parse_since(text, now) == 86400
    for text in ("2", "-2h", "1970-01-02 00:00", "1971-01-01 00:00Z", ""):
        with pytest.raises(Refused, match="--since"):
            parse_since(text, now)


@pytest.mark.slow
def test_the_largest_logs_fit_into_one_answer(agents: Agents) -> None:
    line = {"ts": BEGAN, "level": "INFO", "text": "ä" * 50}
    guard = {"time": f"{format_time(BEGAN)}Z", "event": "ä" * 50}
    agents.append("n2", "log.jsonl", *[line] * 10_000, line | {"text": "the newest"})
    agents.append("n2", "events.jsonl", *[EVENT] * 10_000)
    agents.append("n2", "guard.log", *[guard] * 10_000)
    (log := agents.file("n2").with_name("log")).mkdir()
    (log / "postgresql.log").write_text("a line of the server's log\n" * 200_000)
    agents.serve("n2")
    archive = agents.report("n1", "--postgresql-log").archive
    assert "the newest" in archive.texts_of("n2")
    assert sum("size limit" in line for line in archive.section("Missing")) == 4


def test_a_slow_agent_is_awaited(agents: Agents, monkeypatch: pytest.MonkeyPatch) -> None:
    """Here every agent is too slow for other commands."""
    monkeypatch.setattr(statuses, "TIMEOUT_S", 0.0)
    agents.serve("n2")
    archive = agents.report().archive
    assert archive.texts_of("n2") and "members/n2/status.json" in archive.files
    assert archive.lacks("n3:", "does not answer", "Connect")


def test_the_entries_that_an_agent_could_not_write(agents: Agents) -> None:
    """A directory in the place of the file stands in for a full disk."""
    (file := agents.state_dir("n2") / "log.jsonl").rename(file.with_name("log.old.jsonl"))
    file.mkdir()
    agents.serve("n2")
    with copying_log(agents.state_dir("n2")):
        for number in range(300):
            logging.getLogger("pgregent").error("no space %d", number)
        logging.getLogger().handlers[-1].flush()
        archive = agents.report().archive
    assert {"the log of n2", "no space 299"} <= set(archive.texts_of("n2"))
    assert archive.lacks("n2:", "entries were lost") and not archive.lacks("n1:", "lost")


@pytest.mark.needs("etcd")
def test_a_hung_disk_on_this_host_does_not_hide_etcd(
    agents: Agents, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A pipe stands in for the disk. Only etcd tells where n2 is."""
    monkeypatch.setattr(place, "DISK_S", 0.02)
    for slot in agents.state_dir("n1").glob("state.*"):
        slot.unlink()
    os.mkfifo(pipe := agents.state_dir("n1") / "etcd-servers.json")
    keys = {"register": REGISTER, "members/n2": record(N2, STANDBY, api_url=agents.url("n2"))}
    server = EtcdServer(agents.base / "etcd")
    try:
        server.start()
        server.wait_ready()
        for key, value in keys.items():
            path = to_base64(f"/service/demo/pgregent/{key}")
            server.ask("kv/put", {"key": path, "value": to_base64(encode(value).decode())})
        document = agents.document("n1") | {"etcd3": {"hosts": [server.host]}}
        del document["local"]
        agents.file("n1").write_text(yaml.safe_dump(document))
        agents.serve("n2")
        archive = agents.report().archive
    finally:
        server.kill()
        os.close(os.open(pipe, os.O_RDWR))
    assert archive.texts_of("n2") and archive.lacks("learned", "disk")
    assert not archive.lacks("register")
