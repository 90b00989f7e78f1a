"""Tests the commands on a real cluster of `pgregent up`: their output and effects, the input that
they refuse, and that they reveal no passwords."""

import json
import os
import select
import shlex
import shutil
import signal
import socket
import stat
import subprocess
from collections.abc import Iterator
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import aiohttp
import psycopg
import pytest
import yaml
from aiohttp import encode_basic_auth
from psycopg.conninfo import conninfo_to_dict

from pgregent.postgres.programs.installation import REQUIRED
from tests.rigs.cluster.cluster import Cluster
from tests.rigs.cluster.command import COMMAND, Finished, clean_environment, run_cli
from tests.rigs.cluster.faults import kill_postgres
from tests.rigs.cluster.nodes import execute
from tests.rigs.cluster.plain import as_postgres
from tests.rigs.cluster.processes import (
    belonging_to,
    command_line,
    environment,
    kill_all_of,
    send,
)
from tests.rigs.hosts.page import DOCS, blocks, output_differences
from tests.rigs.places import make_directory
from tests.rigs.waiting import LIMIT_S, until

pytestmark = pytest.mark.postgresql(18)

LEFT = b"\x1b[?1049l"
"""A terminal's command: show again what was there before."""
OPERATIONS = blocks(DOCS / "operations.md")
SOON = timedelta(seconds=8)
"""Long enough for a command on a busy machine to schedule its operation."""


@pytest.fixture(scope="module")
def stopped(bin_dir: Path) -> Iterator[Cluster]:
    """One node that was stopped; tests change a copy() of its directory, never itself."""
    with Cluster(bin_dir, nodes=1) as found:
        assert found.stop() == 0
        yield found


@pytest.fixture
def base() -> Iterator[Path]:
    """A directory that an unprivileged user can reach."""
    path = make_directory("pgregent-test-")
    yield path
    kill_all_of(path)
    shutil.rmtree(path)


def snapshot(root: Path) -> dict[str, tuple[int, int, bytes]]:
    """Return mode, time of change and content of everything below, by path."""
    found: dict[str, tuple[int, int, bytes]] = {}
    for path in sorted([root, *root.rglob("*")]) if root.exists() else []:
        status = path.lstat()
        content = path.read_bytes() if stat.S_ISREG(status.st_mode) else b""
        found[str(path)] = (status.st_mode, status.st_mtime_ns, content)
    return found


def up(directory: Path, bin_dir: Path, *arguments: str) -> Finished:
    """Run an `up` that must end by itself."""
    return run_cli(
        *("up", str(directory), "--nodes", "1", "--entry-port", "0", "--port-base", "0"),
        *("--bin-dir", str(bin_dir), "--json", *arguments),
    )


def assert_refused(done: Finished, *words: str) -> None:
    """Exit code 2 and one error, which names the thing, with no traceback."""
    assert done.code == 2, f"exit code {done.code}: {done.message}"
    assert "Traceback" not in done.message
    for word in words:
        assert word.lower() in done.message.lower(), f"{word!r} not in: {done.message}"


def as_the_manual_says(cluster: Cluster, command: str) -> None:
    """Run a command of docs/operations.md; what it says is what the page shows."""
    block = next(block for block in OPERATIONS if block.text == f"{command}\n")
    _, *arguments = shlex.split(command)
    done = cluster.cli(*arguments)
    assert done.code == 0, done.message
    assert not output_differences(block.shown, done.out), done.out


# Bad input: exit code 2, the thing is named, nothing changed


@pytest.mark.parametrize(
    ("arguments", "word"),
    [
        (["--nodes", "8"], "8"),
        (["--nodes", "0"], "0"),
        (["--nodes", "x"], "x"),
        (["--entry-port", "99999"], "99999"),
        (["--entry-prot", "5435"], "--entry-port"),
        (["--bin-dir", "/nonexistent/bin"], "/nonexistent/bin"),
    ],
)
def test_bad_options(base: Path, bin_dir: Path, arguments: list[str], word: str) -> None:
    assert_refused(up(base / "c", bin_dir, *arguments), word)
    assert not (base / "c").exists()


def test_misspelt_command() -> None:
    assert_refused(run_cli("lst"), "lst", "list")


@pytest.mark.parametrize("command", ["list", "top", "ps", "dsn", "why", "history", "show-config"])
def test_commands_without_a_cluster(base: Path, command: str) -> None:
    assert_refused(run_cli(command, "-d", str(base / "none")), str(base / "none"))
    assert not (base / "none").exists()


def test_directory_that_is_not_ours(base: Path, bin_dir: Path) -> None:
    (base / "thesis.txt").write_text("mine")
    before = snapshot(base)
    assert_refused(up(base, bin_dir), str(base))
    assert snapshot(base) == before


def test_a_port_that_is_taken_names_its_process(base: Path, bin_dir: Path) -> None:
    with socket.create_server(("127.0.0.1", 0)) as server:
        port = server.getsockname()[1]
        done = up(base / "c", bin_dir, "--entry-port", str(port))
    assert_refused(done, str(port), str(os.getpid()))
    assert not (base / "c").exists()


def test_postgresql_too_old(base: Path) -> None:
    tools = base / "bin"
    tools.mkdir()
    for tool in REQUIRED:
        (tools / tool).write_text(f"#!/bin/sh\necho '{tool} (PostgreSQL) 11.5'\n")
        (tools / tool).chmod(0o755)
    assert_refused(up(base / "c", tools), "11.5")
    assert not (base / "c").exists()


def test_a_missing_tool_is_named(base: Path, bin_dir: Path) -> None:
    tools = base / "bin"
    tools.mkdir()
    for tool in bin_dir.iterdir():
        if tool.name != "pg_rewind":
            (tools / tool.name).symlink_to(tool.resolve())
    assert_refused(up(base / "c", tools), "pg_rewind")
    assert not (base / "c").exists()


# Bad input to a cluster that exists


@pytest.fixture
def broken(stopped: Cluster) -> Iterator[Cluster]:
    """The stopped cluster; what a test does to its directory is undone."""
    kept = stopped.base / "kept"
    subprocess.run(["cp", "-a", stopped.dir, kept], check=True, timeout=LIMIT_S)
    yield stopped
    kill_all_of(stopped.dir)
    shutil.rmtree(stopped.dir)
    kept.rename(stopped.dir)


def edit_agent(cluster: Cluster, old: str, new: str) -> Path:
    (path,) = cluster.dir.glob("nodes/*/agent.yml")
    text = path.read_text()
    assert old in text
    path.write_text(text.replace(old, new, 1))
    return path


@pytest.mark.parametrize(
    ("old", "new", "words"),
    [
        ("\npostgresql:", "\npostgresq:", ("postgresq", "postgresql")),
        ("data_dir:", "datadir:", ("datadir", "data_dir")),
        ("max_connections: 200", "max_connections: [1]", ("max_connections",)),
        ("  peers:", "  hold_timeuot: 9\n  peers:", ("hold_timeuot", "hold_timeout")),
        ("scope:", "scope: [1]\nx:", ("scope",)),
        ("restapi:", "restapi: {\nx:", ("agent.yml",)),
    ],
)
def test_bad_configuration(broken: Cluster, old: str, new: str, words: tuple[str, ...]) -> None:
    path = edit_agent(broken, old, new)
    before = snapshot(broken.dir / "nodes")
    assert_refused(run_cli("agent", str(path)), *words)
    assert snapshot(broken.dir / "nodes") == before


def test_configuration_that_is_not_there(base: Path) -> None:
    assert_refused(run_cli("agent", str(base / "agent.yml")), str(base / "agent.yml"))


def test_directory_of_another_version(broken: Cluster) -> None:
    path = broken.dir / "cluster.json"
    path.write_text(path.read_text().replace('"format": 1', '"format": 999'))
    before = snapshot(broken.dir)
    assert_refused(run_cli("up", str(broken.dir), "--json"), str(path), "999")
    assert snapshot(broken.dir) == before


@pytest.mark.parametrize("content", ["", "{", "[]", '{"format": 1}'])
def test_damaged_cluster_file(broken: Cluster, content: str) -> None:
    path = broken.dir / "cluster.json"
    path.write_text(content)
    assert_refused(run_cli("up", str(broken.dir), "--json"), str(path))
    assert path.read_text() == content


def test_corrupt_register(broken: Cluster) -> None:
    for path in broken.dir.glob("dcs.sqlite*"):
        path.unlink()
    path = broken.dir / "dcs.sqlite"
    path.write_bytes(b"this is no database " * 1000)
    assert_refused(run_cli("up", str(broken.dir), "--json"), "dcs.sqlite")
    assert path.read_bytes() == b"this is no database " * 1000


def initdb(bin_dir: Path, target: Path) -> None:
    identity = as_postgres()
    target.mkdir(mode=0o700)
    if identity.user is not None and identity.group is not None:
        os.chown(target, identity.user, identity.group)
    subprocess.run(
        [bin_dir / "initdb", "-D", target, "-U", "postgres", "--no-sync", "-A", "reject"],
        env={"PATH": "/usr/bin:/bin", "LC_ALL": "C.UTF-8"},
        cwd="/",
        user=identity.user,
        group=identity.group,
        extra_groups=identity.extra_groups,
        stdout=subprocess.DEVNULL,
        timeout=LIMIT_S,
        check=True,
    )


def test_data_directory_of_another_cluster(broken: Cluster, bin_dir: Path) -> None:
    (data_dir,) = broken.dir.glob("nodes/*/data")
    shutil.rmtree(data_dir)
    initdb(bin_dir, data_dir)
    before = {k: v[2] for k, v in snapshot(data_dir).items()}
    done = run_cli("up", str(broken.dir), "--json")
    assert_refused(done, "system")
    assert {k: v[2] for k, v in snapshot(data_dir).items()} == before


def test_data_directory_that_holds_something_else(broken: Cluster) -> None:
    (data_dir,) = broken.dir.glob("nodes/*/data")
    shutil.rmtree(data_dir)
    data_dir.mkdir(mode=0o700)
    (data_dir / "thesis.txt").write_text("mine")
    assert_refused(run_cli("up", str(broken.dir), "--json"), str(data_dir))
    assert (data_dir / "thesis.txt").read_text() == "mine"
    assert [p.name for p in data_dir.iterdir()] == ["thesis.txt"]


def test_help_names_every_command() -> None:
    done = run_cli("--help")
    assert done.code == 0
    for command in ("up", "list", "ps", "dsn", "history", "why", "agent", "agent-restart"):
        assert command in done.out
    for command in ("topology", "failover", "switchover", "show-config", "edit-config", "reload"):
        assert command in done.out


# A running cluster. These tests come last, so that it does not idle during the others.


def test_ready_says_what_a_user_needs(cluster: Cluster) -> None:
    (ready,) = cluster.events.named("ready")
    assert ready.body["primary"] == cluster.primary()
    assert len(cluster.members) == 3
    version = [key for key in ready.body if key in ("v", "version", "format")]
    assert version, f"a format version is missing: {ready.body}"
    assert not cluster.foreign_lines()
    query = "SELECT pg_is_in_recovery(), rolsuper FROM pg_roles WHERE rolname = user"
    # The primary serves the readers until the gate has heard of a standby.
    until("a standby serves readers", lambda: execute(cluster.dsn_ro, query) == [(True, False)])


def test_a_second_up_is_refused(cluster: Cluster) -> None:
    primary = cluster.primary()
    done = run_cli("up", str(cluster.dir), "--json")
    assert_refused(done, str(cluster.dir), str(cluster.up_pid))
    assert cluster.wait_healthy() == primary


def test_ps_names_processes_that_exist(cluster: Cluster) -> None:
    ps = cluster.ps()
    assert ps["up"] == cluster.up_pid
    for name, member in cluster.members.items():
        node = cluster.node(name)
        assert node.postmaster
        assert node.postmaster == cluster.postmaster(name)
        assert str(member.data_dir) in " ".join(command_line(node.postmaster))
        assert node.agent
        assert command_line(node.agent)
    assert command_line(int(ps["gate"])), "the gate is a process"


def test_ps_quiet_prints_the_primarys_processes(cluster: Cluster) -> None:
    done = cluster.cli("ps", "-q", "primary")
    assert done.code == 0
    pids = {int(word) for word in done.out.split()}
    primary = cluster.primary()
    assert cluster.postmaster(primary) in pids
    still_there = {pid for pid in pids if command_line(pid)}
    assert still_there <= cluster.postgres_processes(primary)


def test_dsn_with_and_without_the_password(cluster: Cluster) -> None:
    without = cluster.cli("dsn").out.strip()
    shown = cluster.cli("dsn", "--show-password").out.strip()
    assert conninfo_to_dict(without)["passfile"]
    assert "password" not in conninfo_to_dict(without)
    password = str(conninfo_to_dict(shown)["password"])
    assert len(password) >= 16
    assert password not in without
    with psycopg.connect(shown) as conn:
        assert conn.execute("SELECT NOT pg_is_in_recovery()").fetchone() == (True,)
    wrong = cluster.with_password(password="wrong")
    with pytest.raises(psycopg.OperationalError, match="password authentication failed"):
        psycopg.connect(wrong)


def passwords(cluster: Cluster) -> dict[str, str]:
    """Return every secret of the cluster by the file that holds it."""
    found: dict[str, str] = {}
    for path in sorted((cluster.dir / "secrets").iterdir()):
        for line in path.read_text().splitlines():
            found[path.name] = line.rsplit(":", 1)[-1].strip()
    assert len(set(found.values())) >= 3, f"superuser, replication and application: {list(found)}"
    assert all(len(value) >= 16 for value in found.values())
    return found


def test_no_process_shows_a_password(cluster: Cluster) -> None:
    secrets = passwords(cluster).values()
    pids = belonging_to(cluster.base) | {cluster.up_pid}
    for name in cluster.members:
        pids |= cluster.all_processes_of(name)
    assert len(pids) > 20
    shown = [
        pid for pid in pids for s in secrets if s in " ".join(command_line(pid)) + environment(pid)
    ]
    assert not shown


def test_passwords_are_only_in_files_of_0600(cluster: Cluster) -> None:
    secrets = [value.encode() for value in passwords(cluster).values()]
    open_files: list[str] = []
    in_logs: list[str] = []
    for path in (p for p in cluster.dir.rglob("*") if p.is_file() and not p.is_symlink()):
        try:
            content, status = path.read_bytes(), path.stat()
        except FileNotFoundError:
            continue
        if not any(secret in content for secret in secrets):
            continue
        name = str(path.relative_to(cluster.dir))
        if stat.S_IMODE(status.st_mode) & 0o177:
            open_files.append(name)
        if "log" in name.split("/") or path.suffix in (".log", ".sqlite", ".jsonl"):
            in_logs.append(name)
        if path.name.startswith("dcs.sqlite"):
            in_logs.append(name)
    assert not open_files
    assert not in_logs
    stderr = (cluster.base / "up.stderr").read_bytes()
    assert not any(secret in stderr for secret in secrets)


async def test_who_reaches_127_0_0_1_changes_nothing_without_the_password(
    cluster: Cluster,
) -> None:
    url = f"{cluster.members[cluster.primary()].api_url}/reload"
    password = passwords(cluster)["restapi"]
    limit = aiohttp.ClientTimeout(total=LIMIT_S)
    codes: list[int] = []
    async with aiohttp.ClientSession(timeout=limit) as session:
        for guess in ("", "a guess", password):
            headers = {"Authorization": encode_basic_auth("admin", guess)} if guess else {}
            async with session.post(url, headers=headers) as answer:
                codes.append(answer.status)
    assert codes == [401, 401, 202]


def test_list_why_and_history_answer(cluster: Cluster) -> None:
    rows = cluster.listed()
    assert {row["Member"] for row in rows} == set(cluster.members)
    assert {"Cluster", "Member", "Host", "Role", "State", "TL"} <= rows[0].keys()
    for form in ("pretty", "yaml", "tsv"):
        done = cluster.cli("list", "-f", form)
        assert done.code == 0
        assert all(name in done.out for name in cluster.members)
    assert yaml.safe_load(cluster.cli("list", "-f", "yaml").out)
    for command in ("why", "history"):
        done = cluster.cli(command)
        assert done.code == 0, done.message
        assert done.out.strip()

    def codes() -> set[str]:
        members = json.loads(cluster.cli("why", "-f", "json").out)["members"]
        return {member["code"] for member in members.values()}

    until("each member's code", lambda: codes() == {"primary", "streaming"})


# As patronictl does it


def stored(cluster: Cluster) -> Any:
    """What `show-config` says."""
    done = cluster.cli("show-config")
    assert done.code == 0, done.message
    return yaml.safe_load(done.out)


def test_edit_config_by_options(cluster: Cluster) -> None:
    before, name = stored(cluster), cluster.listed()[0]["Cluster"]
    done = cluster.cli("edit-config", name, "--pg", "work_mem=9MB", "-s", "ttl=21", "--force")
    assert done.code == 0, done.message
    assert {"+ttl: 21", "Configuration changed"} <= set(done.out.splitlines())
    for member in cluster.members:
        cluster.wait_sql(member, "SHOW work_mem", [("9MB",)])
    after = stored(cluster)
    assert (after.pop("ttl"), after["postgresql"]["parameters"].pop("work_mem")) == (21, "9MB")
    file = cluster.base / "before.yml"
    file.write_text(yaml.safe_dump(before))
    done = cluster.cli("edit-config", "--replace", str(file), "--force", "-q")
    assert done.out == "Configuration changed\n", done.message
    assert stored(cluster) == before


def test_edit_config_refuses_what_postgresql_would_not_start_with(cluster: Cluster) -> None:
    before = stored(cluster)
    done = cluster.cli("edit-config", "--pg", "work_mem=lots", "--force")
    assert_refused(done, 'invalid value for parameter "work_mem"')
    assert stored(cluster) == before


def test_reload_reports_each_agents_result(cluster: Cluster) -> None:
    as_the_manual_says(cluster, "pgregent reload --force")
    name, other = cluster.standbys()
    file = cluster.dir / "nodes" / name / "agent.yml"
    kept = file.read_text()
    try:
        file.write_text(f"{kept}tags: {{zone: b}}\nnamespace: /elsewhere\n")
        assert cluster.cli("reload", name, "--force").code == 0
        done = cluster.cli("reload", name, "--force")
        assert done.code == 0, done.message
        said = [f"{name}: configuration reloaded"]
        said.append("  namespace has changed; restart the agent to apply it")
        assert done.out.splitlines() == said
        (row,) = [row for row in cluster.listed() if row["Member"] == name]
        assert row["Tags"] == {"zone": "b"}
        file.write_text("scope: [")
        done = cluster.cli("reload", "-r", "replica", "--force")
        assert (done.code, f"failed: {name}: {file}:1: not valid YAML" in done.err) == (1, True)
        assert done.out == f"{other}: configuration reloaded\n"
    finally:
        file.write_text(kept)
    done = cluster.cli("reload", row["Cluster"], "--force")
    assert (done.code, done.out.count("configuration reloaded")) == (0, 3)


def test_failover_and_switchover_print_their_steps(cluster: Cluster) -> None:
    primary, (candidate, other) = cluster.primary(), cluster.standbys()
    assert_refused(cluster.cli("failover", "--force", "--candidate", "n9"), "n9")
    done = cluster.cli("failover", "--force", "--candidate", candidate)
    assert done.code == 0, done.message
    assert f"Successfully failed over to {candidate!r} after " in done.out
    seconds = [float(line.split()[0]) for line in done.out.splitlines()[:-1]]
    steps = [line.split(maxsplit=2)[2] for line in done.out.splitlines()[:-1]]
    assert seconds == sorted(seconds)
    assert steps[0] == f"switchover requested from {primary}"
    assert {step.partition(":")[0] for step in steps[1:-2]} <= {"in progress", "write downtime"}
    assert steps[-2].startswith(f"new primary: {candidate} for term ")
    assert steps[-1] == f"{candidate} accepts writes"
    assert cluster.wait_healthy() == candidate
    file = cluster.dir / "nodes" / other / "agent.yml"
    arguments = ("--leader", candidate, "--candidate", primary, "--force")
    done = run_cli("switchover", "-c", str(file), *arguments)
    assert f"Successfully switched over to {primary!r} after " in done.out, done.message
    assert cluster.wait_healthy() == primary


def test_top_shows_the_cluster_and_its_last_outage(cluster: Cluster) -> None:
    assert cluster.cli("switchover", "--force").code == 0
    primary = cluster.wait_healthy()
    shown = cluster.cli("top").out
    assert f"{primary} is primary of term" in shown
    assert f"for a switchover; then {primary} accepted writes" in " ".join(shown.split())
    assert "committed " in shown


def test_top_restores_the_terminal(cluster: Cluster) -> None:
    controller, terminal = os.openpty()
    command = (*COMMAND, "top", "-d", str(cluster.dir))
    environ = clean_environment(TERM="xterm", LINES="40", COLUMNS="120")
    top = subprocess.Popen(command, env=environ, stdout=terminal, stderr=terminal)
    os.close(terminal)  # Else reading would hang once `top` has ended.
    try:
        read_until(controller, b"is primary of term")
        top.send_signal(signal.SIGINT)
        shown = read_until(controller, LEFT)
        assert top.wait(LIMIT_S) == 0, shown
    finally:
        top.kill()
        top.wait()
        os.close(controller)


def read_until(descriptor: int, wanted: bytes) -> bytes:
    shown = bytearray()

    def has_come() -> bool:
        while wanted not in shown and select.select([descriptor], [], [], 0)[0]:
            shown.extend(os.read(descriptor, 1 << 16))
        return wanted in shown

    until(f"the terminal shows {wanted}", has_come)
    return bytes(shown)


def started(cluster: Cluster) -> dict[str, str]:
    """When each member's PostgreSQL was started."""
    query = "SELECT pg_postmaster_start_time()::text"
    return {name: cluster.sql(name, query)[0][0] for name in cluster.members}


def test_restart_keeps_the_primary_and_prints_its_steps(cluster: Cluster) -> None:
    primary, standbys = cluster.primary(), cluster.standbys()
    before, mark = started(cluster), cluster.events.mark()
    as_the_manual_says(cluster, "pgregent restart --pg-version 15.13 --force")
    done = cluster.cli("restart", "-r", "replica", "--force")
    assert done.code == 0, done.message
    after = started(cluster)
    assert {n for n in after if after[n] != before[n]} == set(standbys)
    done = cluster.cli("restart", primary, "--force")
    assert done.code == 0, done.message
    lines = done.out.splitlines()
    assert f"{primary}: restart requested" in lines
    assert lines[-1].startswith(f"{primary}: restarted after ")
    assert started(cluster)[primary] != before[primary]
    assert cluster.wait_healthy() == primary
    assert not [e for e in cluster.events.since(mark) if e.name in ("election", "suspect")]


def test_a_restart_and_a_switchover_are_scheduled(cluster: Cluster) -> None:
    primary, (name, _) = cluster.primary(), cluster.standbys()
    before = started(cluster)
    far = "2130-01-01T00:00:00+00:00"
    assert_refused(cluster.cli("restart", "--scheduled", "soon", "--force"), "--scheduled", "soon")
    past = cluster.cli("restart", name, "--scheduled", "2020-01-01T00:00Z", "--force")
    assert_refused(past, "Cannot schedule restart in the past")
    done = cluster.cli("restart", name, "--scheduled", far, "--force")
    assert done.out == f"{name}: restart scheduled for {far}\n", done.message
    (row,) = [row for row in cluster.listed() if row["Member"] == name]
    assert row["Scheduled restart"] == far
    assert_refused(cluster.cli("restart", name, "--scheduled", far), "--force replaces it")
    postmaster = cluster.postmaster(name)
    at = datetime.now(UTC) + SOON
    done = cluster.cli("restart", name, "--scheduled", at.isoformat(), "--force")
    assert done.code == 0, done.message
    cluster.wait_gone({postmaster})
    assert datetime.now(UTC) >= at
    cluster.wait_healthy()
    after = started(cluster)
    assert {n for n in after if after[n] != before[n]} == {name}

    done = cluster.cli("switchover", "--candidate", name, "--scheduled", far, "--force")
    assert done.code == 0, done.message
    shown = cluster.cli("list").out.splitlines()
    place = shown.index(f"Switchover scheduled at: {far}")
    assert [line.split() for line in shown[place + 1 : place + 3]] == [
        ["from:", primary],
        ["to:", name],
    ]
    assert cluster.cli("flush", "switchover", "--force").code == 0
    until("it is cancelled", lambda: not cluster.status(primary)["scheduled_switchover"])
    until("it is a candidate", lambda: name in cluster.status(primary)["candidates"])
    at = datetime.now(UTC) + SOON
    done = cluster.cli("switchover", "--candidate", name, "--scheduled", at.isoformat(), "--force")
    assert done.code == 0, done.message
    until("it is done", lambda: cluster.status(name).get("primary") == name)
    assert datetime.now(UTC) >= at
    assert cluster.wait_healthy() == name


def test_restart_pending_restarts_only_members_that_need_it(cluster: Cluster) -> None:
    before = started(cluster)
    name = cluster.standbys()[0]
    assert cluster.cli("restart", "--pending", "--force").code == 0
    assert started(cluster) == before
    as_the_manual_says(cluster, "pgregent edit-config --pg max_connections=250 --force")
    done = cluster.cli("restart", name, "--pending", "--pg-version", "99.0", "--force")
    assert f"{name}: restarted after " in done.out, done.message
    once = started(cluster)

    def waiting() -> set[str]:
        return {row["Member"] for row in cluster.listed() if row.get("Pending restart") == "*"}

    until("the others wait", lambda: waiting() == once.keys() - {name}, every=0.5)
    as_the_manual_says(cluster, "pgregent restart --pending --force")
    after = started(cluster)
    assert after[name] == once[name]
    assert all(after[n] != before[n] for n in after)
    undo = cluster.cli("edit-config", "-p", "max_connections=null", "--force", "-q")
    assert undo.code == 0, undo.message
    # A lower value takes effect on the standbys only after the primary's restart.
    assert cluster.cli("restart", "--pending", "--force").code == 0
    lowered = started(cluster)
    assert cluster.cli("restart", "--pending", "--force").code == 0
    assert started(cluster) == lowered


def test_reinit_reclones_a_standby(cluster: Cluster) -> None:
    primary, (name, _) = cluster.primary(), cluster.standbys()
    data = cluster.dir / "nodes" / name / "data"
    before = data.stat().st_ino
    assert_refused(cluster.cli("reinit", primary, "--force"), f"{primary} is the primary")
    assert_refused(cluster.cli("reinit", "--force"), "MEMBER: missing")
    done = cluster.cli("reinit", name, "--force", "--wait")
    assert done.code == 0, done.message
    assert f"{name}: rebuilt and streaming after " in done.out
    assert data.stat().st_ino != before
    assert cluster.wait_healthy() == primary


def test_pause_and_resume(cluster: Cluster) -> None:
    """A primary that crashes meanwhile is started in its place; one that is shut down stays down,
    and there is no failover until the cluster is resumed."""
    primary, mark = cluster.primary(), cluster.events.mark()
    as_the_manual_says(cluster, "pgregent pause --wait")
    assert_refused(cluster.cli("pause"), "already paused")
    assert "Maintenance mode: on" in cluster.cli("list").out
    kill_postgres(cluster, primary)
    cluster.events.wait_named("primary", mark)
    assert cluster.wait_healthy() == primary
    # PostgreSQL's fast shutdown, as by pg_ctl.
    send([cluster.postmaster(primary)], signal.SIGINT)
    said = "the cluster is paused: PostgreSQL stays stopped"
    until("it is left alone", lambda: said in cluster.cli("list").out, every=0.5)
    done = cluster.cli("restart", primary, "--force")
    assert done.code == 0, done.message
    assert cluster.wait_healthy() == primary
    assert not [e for e in cluster.events.since(mark) if e.name in ("election", "suspect")]
    send([cluster.postmaster(primary)], signal.SIGINT)
    until("it is left alone", lambda: said in cluster.cli("list").out, every=0.5)
    as_the_manual_says(cluster, "pgregent resume --wait")
    assert_refused(cluster.cli("resume"), "not paused")
    cluster.wait_healthy()
