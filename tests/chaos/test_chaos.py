"""Tests a real cluster under random faults for $CHAOS_SECONDS (40 by default), and tests the tools
that inject those faults."""

import math
import os
import signal
import socket
import subprocess
import sys
import threading
import time
from collections.abc import Generator, Iterator
from contextlib import contextmanager, suppress
from dataclasses import replace
from pathlib import Path

import pytest

from pgregent.core.types.register import Incarnation, Register, SyncSet, Term
from pgregent.operations.drill.history import Attempt
from tests.rigs.chaos import leftovers, net, resources, tally
from tests.rigs.chaos.disks import Disk, make_base, remove_base
from tests.rigs.chaos.hooked_agent import kind_of_write
from tests.rigs.chaos.leftovers import NEEDS
from tests.rigs.chaos.rounds import Round, longest_silence
from tests.rigs.cluster.checkers.clones import REINIT, Clone
from tests.rigs.cluster.processes import alive
from tests.rigs.waiting import LIMIT_S, until

ROOT = Path(__file__).resolve().parents[2]
SECONDS = float(os.environ.get("CHAOS_SECONDS", "40"))
_CLOSING_S = 150.0
_SEED = "1605421229"
"""So that a failure can be repeated. `make chaos` takes a new seed each time."""


@pytest.mark.needs(*NEEDS)
@pytest.mark.timing
@pytest.mark.timeout(SECONDS + _CLOSING_S + 30)
def test_random_faults_lose_no_commit_and_heal_in_time() -> None:
    command = [sys.executable, "-m", "tests.rigs.chaos", "--rounds", "1000"]
    done = subprocess.run(
        [*command, "--limit", str(SECONDS), "--seed", _SEED],
        cwd=ROOT,
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        timeout=SECONDS + _CLOSING_S,
        check=False,
    )
    print(done.stdout)
    assert done.returncode == 0, f"{done.stdout}\n{done.stderr}"
    assert " 0 of them failed" in done.stdout


@pytest.fixture
def network() -> Iterator[net.Net]:
    with net.Net() as found:
        for number, name in enumerate(("a", "b", "c"), 11):
            found.add(name, number)
        yield found


@contextmanager
def listening(network: net.Net, name: str) -> Generator[socket.socket]:
    """A socket on a host: made in a thread that goes there, it stays there."""
    made: list[socket.socket] = []

    def make() -> None:
        net.enter(network.hosts[name])
        made.append(socket.socket(socket.AF_INET, socket.SOCK_DGRAM))
        made[0].bind((network.hosts[name].address, 0))

    thread = threading.Thread(target=make)
    thread.start()
    thread.join()
    with made[0] as sock:
        sock.settimeout(LIMIT_S)
        yield sock


def crossing(
    network: net.Net, sender: str, receiver: str, timeout: float = LIMIT_S
) -> float | None:
    """Return the seconds that a datagram takes; None if it does not arrive in time."""
    with listening(network, sender) as here, listening(network, receiver) as there:
        there.settimeout(timeout)
        began = time.monotonic()
        here.sendto(b"x", there.getsockname())
        try:
            there.recv(10)
        except TimeoutError:
            return None
        return time.monotonic() - began


def arrives(network: net.Net, sender: str, receiver: str) -> bool:
    return crossing(network, sender, receiver) is not None


def is_dropped(network: net.Net, sender: str, receiver: str) -> bool:
    return crossing(network, sender, receiver, timeout=0.3) is None


@pytest.mark.needs("namespaces")
def test_a_cut_is_one_way_and_heals(network: net.Net) -> None:
    assert arrives(network, "a", "b")
    network.cut("a", "b")
    assert is_dropped(network, "a", "b")
    assert arrives(network, "b", "a")
    assert arrives(network, "a", "c")
    network.mend()
    assert arrives(network, "a", "b")


@pytest.mark.needs("namespaces")
def test_a_split_cuts_both_ways_and_nobody_else(network: net.Net) -> None:
    network.split(["a"], ["b"])
    assert is_dropped(network, "a", "b")
    assert is_dropped(network, "b", "a")
    assert arrives(network, "a", "c")


@pytest.mark.needs("namespaces")
def test_a_lossy_link_loses_about_as_many_as_it_says(network: net.Net) -> None:
    network.lose("a", 30)
    sent = 300
    with listening(network, "a") as here, listening(network, "b") as there:
        for _ in range(sent):
            here.sendto(b"x", there.getsockname())
        there.settimeout(0.3)
        arrived = 0
        with suppress(TimeoutError):
            while there.recv(10):
                arrived += 1
    assert 0.55 * sent <= arrived <= 0.85 * sent
    assert arrives(network, "b", "c")


@pytest.mark.needs("namespaces")
def test_a_slow_cable_delays_both_ways_and_ends(network: net.Net) -> None:
    with network.delayed("a", 0.1):
        slow = [crossing(network, *way) or 0.0 for way in ("ab", "ba")]
        assert arrives(network, "b", "c")
    assert min(slow) >= 0.1, slow
    until("the delay has ended", lambda: crossing(network, "a", "b", timeout=0.09))


@pytest.fixture
def disk() -> Iterator[Disk]:
    base = make_base()
    found = Disk(base / "image", base / "nodes" / "n")
    try:
        found.mount()
        yield found
    finally:
        remove_base(base)
    assert not base.exists()


@pytest.mark.needs("namespaces")
def test_a_full_disk_takes_nothing_and_an_emptied_one_does(disk: Disk) -> None:
    disk.fill()
    with pytest.raises(OSError, match="No space left"):
        (disk.place / "file").write_bytes(b"x" * 100_000)
    disk.empty()
    (disk.place / "file").write_bytes(b"x" * 100_000)


@pytest.mark.needs("namespaces")
def test_a_frozen_disk_lets_writes_wait(disk: Disk) -> None:
    disk.freeze()
    writing = threading.Thread(target=(disk.place / "file").write_bytes, args=(b"x",), daemon=True)
    writing.start()
    writing.join(0.3)
    assert writing.is_alive()
    disk.thaw()
    writing.join(5)
    assert not writing.is_alive()


@pytest.mark.needs(*NEEDS)
def test_a_run_that_was_killed_is_cleaned_up_after() -> None:
    """Namespaces, mounts and processes of a SIGKILLed run go when the next one begins."""
    code = (
        "import signal; from tests.rigs.chaos import net;"
        "from tests.rigs.chaos.disks import Disk, make_base;"
        "n = net.Net(); n.__enter__(); h = n.add('x', 11); b = make_base();"
        "d = Disk(b / 'image', b / 'nodes' / 'x'); d.mount(); d.freeze();"
        "import subprocess as s; p = s.Popen([*h.prefix, 'sleep', '600'], start_new_session=True);"
        "print(p.pid, b, flush=True); signal.pause()"
    )
    run = subprocess.Popen([sys.executable, "-c", code], cwd=ROOT, stdout=subprocess.PIPE)
    try:
        assert run.stdout
        pid, base = run.stdout.readline().split()
    finally:
        run.kill()
        run.wait()
    assert alive(int(pid))
    owned = f"{net.PREFIX}-{run.pid}-"
    assert any(name.startswith(owned) for name in os.listdir(net.NETNS))
    leftovers.remove_leftovers()
    assert not alive(int(pid))
    assert not any(name.startswith(owned) for name in os.listdir(net.NETNS))
    assert not Path(base.decode()).exists()


@pytest.mark.needs(*NEEDS)
@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM])
def test_an_interrupted_run_leaves_nothing(number: signal.Signals) -> None:
    command = [sys.executable, "-m", "tests.rigs.chaos", "--rounds", "1"]
    run = subprocess.Popen([*command, "--nodes", "3"], cwd=ROOT, stdout=subprocess.PIPE)
    owned = f"{net.PREFIX}-{run.pid}-"

    def ours() -> list[str]:
        return [name for name in os.listdir(net.NETNS) if name.startswith(owned)]

    try:
        until("three nodes' namespaces", lambda: len(ours()) >= 5)
        run.send_signal(number)
        assert run.wait(LIMIT_S) == 130
    finally:
        run.kill()
        run.wait()
    assert ours() == []
    assert owned not in Path("/proc/mounts").read_text()


JUDGED = [measure for measure in resources.MEASURES if math.isfinite(measure.growth)]


@pytest.mark.parametrize("leaking", [None, *JUDGED], ids=lambda m: m and m.name)
def test_the_soak_tells_a_leak_from_a_warm_up(leaking: resources.Measure | None) -> None:
    def used(measure: resources.Measure, at: int) -> float:
        level = 1000 + min(at, 10) * 50 + at % 3
        level += at**3 / 4 if measure is leaking else 0
        return level * at if measure.is_counter else level

    samples = [{m.name: used(m, at) for m in resources.MEASURES} for at in range(31)]
    assert resources.growing(samples) == ([leaking.name] if leaking else [])


@pytest.mark.parametrize("compacts", [True, False])
def test_the_soak_tells_whether_etcd_compacts(compacts: bool) -> None:
    """A sample every 45 s for two hours. Compaction leaves 10 minutes, every 10 minutes."""
    name = "in use in etcd's database, kB"
    minutes = [at * 0.75 for at in range(160)]
    history = [min(at, 10 + at % 10) if compacts else at for at in minutes]
    level = {measure.name: 0.0 for measure in resources.MEASURES}
    samples = [{**level, name: 50 + 120 * kept} for kept in history]
    assert resources.growing(samples) == ([] if compacts else [name])


@pytest.mark.exhaustive
@pytest.mark.needs(*NEEDS)
@pytest.mark.timing
@pytest.mark.timeout(900)
def test_a_soak_that_is_too_short_fails() -> None:
    command = [sys.executable, "-m", "tests.rigs.chaos", "--soak", "0.5", "--seed", _SEED]
    done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)
    assert done.returncode == 1
    assert "1 rounds, 0 of them failed" in done.stdout
    assert all(measure.name in done.stdout for measure in resources.MEASURES)


def ack(end: float, path: str = "entry") -> Attempt:
    return Attempt(key=1, path=path, start=end - 0.01, end=end, outcome="ok", timeline=1)


def test_the_longest_silence_is_the_one_after_the_fault() -> None:
    history = [ack(1), ack(5), ack(5.5), ack(8.5), ack(9), ack(7, "gate")]
    assert longest_silence(history, "entry", since=5.2) == 3.0
    assert longest_silence(history, "gate", since=5.2) == 0.0


ONE, TWO = Incarnation(name="n1", id="1"), Incarnation(name="n2", id="2")
SYNC_SET, WIDER = SyncSet(primary=ONE, k=0, members=()), SyncSet(primary=ONE, k=1, members=(TWO,))
REGISTER = Register(
    seq=7,
    round=3,
    term=1,
    primary=ONE,
    sync_sets=(SYNC_SET,),
    electing=False,
    system_id="42",
    terms=(Term(term=1, primary=ONE, parent=0, start=0),),
)


@pytest.mark.parametrize(
    ("before", "after", "kind"),
    [
        (REGISTER, replace(REGISTER, electing=True, round=4), "electing"),
        (REGISTER, replace(REGISTER, term=2), "appoint"),
        (REGISTER, replace(REGISTER, sync_sets=(SYNC_SET, WIDER)), "append"),
        (
            replace(REGISTER, sync_sets=(SYNC_SET, WIDER)),
            replace(REGISTER, sync_sets=(WIDER,)),
            "drop",
        ),
        (replace(REGISTER, electing=True), REGISTER, "back"),
        (REGISTER, replace(REGISTER, seq=8), ""),
        (None, REGISTER, "appoint"),
    ],
)
def test_a_write_is_known_by_what_it_changes(
    before: Register | None, after: Register, kind: str
) -> None:
    assert kind_of_write(before, after) == kind


def test_an_agent_dies_at_its_point_once(tmp_path: Path) -> None:
    code = "from tests.rigs.chaos.hooked_agent import reach; reach('before seal')"
    environment = {**os.environ, "CHAOS_DIR": str(tmp_path), "CHAOS_NODE": "n1"}

    def pass_it() -> int:
        run = [sys.executable, "-c", code]
        return subprocess.run(
            run, cwd=ROOT, env=environment, timeout=LIMIT_S, check=False
        ).returncode

    (tmp_path / "point").write_text("after seal")
    assert pass_it() == 0
    (tmp_path / "point").write_text("before seal")
    assert pass_it() == -signal.SIGKILL
    assert (tmp_path / "point-of-n1").exists()
    assert pass_it() == 0


def test_the_totals_count_the_worst_entry_point_of_each_round() -> None:
    outages = {"entry": 0.25, "gate": 0.5}
    first = Round(["kill-node"], "bank", "zookeeper", outages=outages, acknowledged=7)
    outages = {"entry": 1.5}
    second = Round(["kill-node", "ring"], "bank", "etcd", outages=outages, violations=["lost"])
    first.clones = second.clones = [Clone("n1", "", REINIT)]
    text = tally.summary([first, second])
    assert text.endswith("2 clones (reinit: 2)")
    assert "2 rounds, 1 of them failed; etcd, zookeeper; 2 kinds of fault, 7 acknowledged" in text
    assert "median 1.00 s, worst 1.50 s" in text
    assert tally.summary([])
