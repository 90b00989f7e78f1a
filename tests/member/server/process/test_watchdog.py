"""Tests what the guard writes to the watchdog device, and when. A pipe stands in for the device."""

import asyncio
import os
import signal
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import pytest

from pgregent.core.errors import Unavailable
from pgregent.core.types.observation import PgState, WatchdogLimits
from pgregent.core.types.problem_kinds import MEMBER_UNFIT
from pgregent.member.agent.settings import build_settings, watchdog_error
from pgregent.member.config.load import load
from pgregent.member.server.process import guard_client
from pgregent.member.server.process.guard_client import Guard, Suspended
from pgregent.member.server.process.watchdog import Watchdog
from tests.member.server.process.guard_helpers import Site, boottime, server, site, state_of
from tests.member.server.storage.clone_helpers import follow, member
from tests.rigs.postgresql.trio import RealTrio
from tests.rigs.releases import RELEASES, source_of
from tests.rigs.waiting import eventually

__all__ = ["server", "site"]

STAND_IN = """
import fcntl, os, runpy, struct, sys
def ioctl(fd, request, argument):
    assert request == 0xC0045706, request
    name = os.readlink(f"/proc/self/fd/{{fd}}")
    seconds = struct.unpack("i", argument)[0]
    if (name.endswith("iTCO") and seconds < 5) or (name.endswith("small") and seconds > 30):
        raise OSError(22, "Invalid argument")
    if os.path.exists(name + ".broken"):
        raise OSError(5, "Input/output error")
    if name.endswith("coarse") and seconds > 2:
        seconds += -seconds % 60
    if name.endswith("slow"):
        seconds = 60
    with open(name + ".timeouts", "a") as file:
        print(seconds, file=file)
    return struct.pack("i", seconds)
fcntl.ioctl = ioctl
sys.argv[0] = {guard!r}
runpy.run_path({guard!r}, run_name="__main__")
"""
"""A pipe has no countdown, so this answers in the kernel's place that it was set."""


class Device:
    """The pipe, and what was written to it since the last read."""

    def __init__(self, path: Path) -> None:
        self.path = path
        os.mkfifo(path)
        self._fd = os.open(path, os.O_RDWR | os.O_NONBLOCK)

    def written(self) -> bytes:
        try:
            return os.read(self._fd, 65536)
        except BlockingIOError:
            return b""

    def become(self, kind: str) -> None:
        """Behave like another driver of STAND_IN."""
        self.path = self.path.rename(self.path.with_name(kind))

    @property
    def timeout(self) -> int:
        return int(Path(f"{self.path}.timeouts").read_text().split()[-1])

    def close(self) -> None:
        os.close(self._fd)


@pytest.fixture
def device(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Device]:
    script = tmp_path / "standin_guard.py"
    script.write_text(STAND_IN.format(guard=str(guard_client.GUARD_SCRIPT)))
    monkeypatch.setattr(guard_client, "GUARD_SCRIPT", script)
    made = Device(tmp_path / "watchdog")
    yield made
    made.close()


async def test_the_device_gets_keepalives_while_the_server_has_a_deadline(
    site: Site, device: Device
) -> None:
    guard = await site.guard()
    await guard.set_watchdog(device.path, 2)
    assert device.written() == b"V", "it was tried"
    started = await site.server.start(guard)
    assert not device.written(), "nobody takes over from a server without a deadline"
    await guard.set_deadline(started.start, boottime() + 600.0)
    seen = bytearray()

    def fed() -> bool:
        seen.extend(device.written())
        return len(seen) >= 3

    await eventually("the device gets a keepalive", fed)
    assert set(seen) == set(b"1")
    pid = site.pid()
    assert pid is not None
    os.kill(pid, signal.SIGSTOP)
    await eventually("the guard is frozen", lambda: state_of(pid) == "T")
    device.written()
    await asyncio.sleep(1.0)
    assert not device.written(), "the machine would be reset"
    os.kill(pid, signal.SIGCONT)
    await guard.set_deadline(started.start, None)
    await eventually("the device is disarmed", lambda: device.written().endswith(b"V"))
    await guard.set_deadline(started.start, boottime() + 0.3)
    await eventually("no process is left", site.empty)
    await eventually("the device is disarmed", lambda: device.written().endswith(b"V"))
    await guard.close()


async def armed(site: Site, device: Device) -> tuple[Guard, Watchdog, int]:
    """Return a guard with the device, the agent's side of it, and the server's start number."""
    guard = await site.guard()
    watchdog = Watchdog(lease=10.0)
    await watchdog.require(guard, device.path)
    return guard, watchdog, (await site.server.start(guard)).start


@pytest.mark.parametrize(
    ("kind", "longest", "limit"), [("any", 1000, None), ("small", 30, 30), ("coarse", 960, 960)]
)
async def test_the_timeout_follows_the_lease_and_never_outlasts_it(
    site: Site, device: Device, kind: str, longest: int, limit: int | None
) -> None:
    device.become(kind)
    guard, watchdog, start = await armed(site, device)
    began = boottime()
    await watchdog.set_deadline(guard, start, began + 10.0, 0.0, 991.0)
    assert longest - (boottime() - began) <= device.timeout <= longest
    assert watchdog.limits == (limit and WatchdogLimits(longest=limit))
    await watchdog.set_deadline(guard, start, boottime() + 20.0, 0.0, 0.0)
    assert device.timeout < 20, "a shorter lease counts before the guard confirms it"
    await guard.close()


async def test_a_suspended_server_keeps_its_host_and_its_sessions(
    site: Site, device: Device
) -> None:
    guard, watchdog, start = await armed(site, device)
    session = site.server.connect()
    await watchdog.set_deadline(guard, start, boottime() + 600.0, 3600.0, 0.0)
    # No timeout fits into the rest of this lease.
    await watchdog.set_deadline(guard, start, boottime() + 1.9, 3600.0, 0.0)
    assert device.timeout == 2 and Suspended(start) in site.events
    device.written()
    await eventually("the device gets a keepalive", lambda: b"1" in device.written())
    await watchdog.set_deadline(guard, start, boottime() + 600.0, 3600.0, 0.0)
    assert session.execute("SELECT 1").fetchone() == (1,)
    await guard.close()


async def test_a_timeout_that_cannot_be_shortened_gets_no_keepalive_and_is_an_error(
    site: Site, device: Device
) -> None:
    guard, watchdog, start = await armed(site, device)
    await watchdog.set_deadline(guard, start, boottime() + 600.0, 0.0, 0.0)
    Path(f"{device.path}.broken").touch()
    with pytest.raises(Unavailable, match="watchdog device"):
        await watchdog.set_deadline(guard, start, boottime() + 300.0, 0.0, 0.0)
    device.written()
    await guard.status()
    assert not device.written()
    await guard.close()


async def test_a_new_agent_allows_for_the_shortest_timeout_of_an_armed_device(
    site: Site, device: Device
) -> None:
    device.become("iTCO")
    guard, watchdog, start = await armed(site, device)
    await watchdog.set_deadline(guard, start, boottime() + 600.0, 0.0, 0.0)
    successor = Watchdog(lease=10.0)
    await successor.require(guard, device.path)
    assert successor.guard_deadline(100.0) == 95.0
    await guard.close()


@pytest.mark.needs("git")
async def test_the_guard_of_release_0_6_keeps_the_shortest_timeout(
    site: Site, device: Device
) -> None:
    script = next(source_of(RELEASES["0.6"]).rglob("postgres/**/guard.py"))
    guard_client.GUARD_SCRIPT.write_text(STAND_IN.format(guard=str(script)))
    guard, watchdog, start = await armed(site, device)
    end = boottime() + 600.0
    await watchdog.set_deadline(guard, start, end, 3600.0, 0.0)
    assert (await guard.status()).deadline == end - device.timeout
    assert watchdog.limits == WatchdogLimits(longest=2, kills=True)
    await guard.close()


async def test_no_deadline_without_the_device(site: Site, device: Device) -> None:
    """Others rely on the deadline."""
    guard = await site.guard()
    await guard.set_watchdog(device.path, 2)
    device.path.unlink()
    with pytest.raises(Unavailable, match=r"No such file or directory: .*watchdog"):
        await site.server.start(guard, deadline=boottime() + 600.0)
    started = await site.server.start(guard)
    with pytest.raises(Unavailable, match="No such file or directory"):
        await guard.set_deadline(started.start, boottime() + 600.0)
    assert (await guard.status()).deadline is None
    await guard.close()


async def test_a_device_that_cannot_be_used_changes_nothing(site: Site, device: Device) -> None:
    """A running primary keeps running when the device becomes required."""
    guard = await site.guard()
    slow = device.path.rename(device.path.with_name("slow"))
    for path, why in {
        device.path: "No such file",
        slow: "slow has no timeout as short as 2 s",
    }.items():
        with pytest.raises(Unavailable, match=why):
            await guard.set_watchdog(path, 2)
    started = await site.server.start(guard, deadline=boottime() + 600.0)
    await guard.set_deadline(started.start, boottime() + 700.0)
    await guard.close()


async def test_a_device_gets_a_longer_timeout_if_the_lease_allows_it(
    site: Site, device: Device
) -> None:
    guard = await site.guard()
    path = device.path.rename(device.path.with_name("iTCO"))
    with pytest.raises(Unavailable, match=r"pgregent\.lease.* 3 s"):
        await Watchdog(lease=5.0).require(guard, path)
    patient = Watchdog(lease=10.0)
    await patient.require(guard, path)
    assert patient.guard_deadline(100.0) == 95.0
    await guard.close()


async def test_no_promotion_without_the_device(trio: RealTrio, tmp_path: Path) -> None:
    n2 = member(trio, "n2")
    await trio.make_primary("n1")
    await n2.clone(trio.upstream("n1"))
    await member(trio, "n1").keep_slots(("n2",))
    await follow(trio, "n2", "n1")
    n2.config = replace(n2.config, watchdog=tmp_path / "missing")
    with pytest.raises(Unavailable, match=r"No such file or directory: .*missing"):
        await n2.promote(2, "")
    seen = await n2.observe()
    assert seen.state is PgState.STANDBY and MEMBER_UNFIT in {p.kind for p in seen.problems}


def test_a_member_that_lacks_its_device_never_becomes_the_primary(tmp_path: Path) -> None:
    device = tmp_path / "watchdog"
    file = tmp_path / "n1.yml"
    file.write_text(CONFIG.format(device=device))
    config = load(file, {}).config
    assert build_settings(config, config.bootstrap.dcs).nofailover
    assert (
        f"watchdog.device: {device} does not exist, so this member cannot become"
        in watchdog_error(config)
    )
    device.touch()
    assert not build_settings(config, config.bootstrap.dcs).nofailover


CONFIG = """
scope: demo
name: n1
restapi: {{listen: 127.0.0.1:8008}}
local: {{path: /tmp/dcs}}
postgresql:
  listen: 127.0.0.1:5432
  data_dir: /tmp/n1
  authentication:
    superuser: {{username: p, password: p}}
    replication: {{username: r, password: r}}
watchdog: {{mode: required, device: {device}}}
"""
