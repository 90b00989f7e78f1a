"""Tests a switch between asynchronous clusters that signals, crashes and other commands disturb."""

import signal
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from pgregent.core.timing import DCS_FRESH
from tests.operations.standby_cluster.switch_helpers import (
    WRITES,
    checked_writes,
    config_of,
    interrupt,
    succeed,
    wait_commit,
)
from tests.rigs import preloaded
from tests.rigs.cluster.command import COMMAND, clean_environment
from tests.rigs.cluster.plain import own
from tests.rigs.cluster.two_sites import TwoSites, two_sites
from tests.rigs.waiting import LIMIT_S, until

_LINES = {
    "begin": "recorded the switch",
    "prepare": "prepared the first site",
    "demote": "to stop its writes",
    "promote": "requested the promotion",
    "declare": "recorded that this cluster replaces",
    "hand over": "the first site follows this one",
}
"""What the command prints after each step."""


@pytest.fixture(scope="module")
def shared(bin_dir: Path) -> Iterator[TwoSites]:
    with two_sites(bin_dir, {"synchronous_mode": False}) as sites:
        yield sites


@pytest.fixture
def sites(shared: TwoSites) -> TwoSites:
    shared.wait_ready()
    return shared


def _signal_after(sites: TwoSites, step: str, number: int, log: Path) -> preloaded.Process:
    """Start the command, and send it the signal once it has taken the step."""
    ours, theirs = (site.file(site.names[0]) for site in (sites.new, sites.old))
    words = [*COMMAND, "switch-cluster", "--force", f"--upstream={theirs}", "-c", str(ours)]
    with log.open("wb") as output:
        command = preloaded.start(words, clean_environment(), output)

    def has_taken() -> bool:
        has_ended = command.poll() is not None
        text = log.read_text()
        assert _LINES[step] in text or not has_ended, text
        return _LINES[step] in text

    until(f"the step {step}", has_taken, every=0.002)
    command.send_signal(number)
    return command


def test_a_killed_command_is_repeated(sites: TwoSites, tmp_path: Path) -> None:
    with checked_writes(sites, tmp_path):
        for step, line in _LINES.items():
            # A command may take a further step before the signal arrives.
            if not any(line in log.read_text() for log in tmp_path.glob("switch-*")):
                _signal_after(sites, step, signal.SIGKILL, tmp_path / f"switch-{step}").wait(
                    LIMIT_S
                )
        if "cluster_switch" in config_of(sites.new):
            succeed(sites)
        else:
            sites.exchange()


def test_a_stopped_command_resumes_in_a_later_switch(sites: TwoSites, tmp_path: Path) -> None:
    with checked_writes(sites, tmp_path) as writers:
        stopped = _signal_after(sites, "demote", signal.SIGSTOP, log := tmp_path / "switch")
        try:
            sites.old.wait_passing("/standby-leader")
            succeed(sites, "--cancel")
            wait_commit(writers)
            sites.wait_ready()
            interrupt(sites, WRITES.index("demote"))
        finally:
            stopped.send_signal(signal.SIGCONT)
        assert stopped.wait(LIMIT_S) == 2, log.read_text()
        succeed(sites)


def test_production_is_not_made_a_rehearsal(sites: TwoSites) -> None:
    """After a switch, the operator is easily on the wrong site."""
    if not sites.old.status(sites.old.wait_passing("/primary"))["register"].get("promotion"):
        succeed(sites)
    refused = sites.old.cli("promote-cluster", "--rehearsal", "--force")
    assert refused.code == 2, refused.message
    primary = sites.old.wait_passing("/primary")
    assert sites.old.status(primary)["register"]["promotion"]["kind"] == "replacement"


def test_a_member_that_rejects_the_demotion_does_not_undo_it(
    sites: TwoSites, tmp_path: Path
) -> None:
    """The first site was promoted once, and its standby can apply no further configuration."""
    if "standby_cluster" not in config_of(sites.old):
        succeed(sites)
        sites.wait_ready()
    old = sites.old
    primary = old.wait_passing("/primary")
    (stuck,) = set(old.names) - {primary}
    (logs := old.base / stuck / "logs").mkdir()
    own(logs)
    old.write_file(stuck, log={"dir": str(logs)})
    assert old.post(stuck, "/reload", {})[0] == 202
    until("it logs there", lambda: any(logs.iterdir()))
    logs.rename(logs.with_name("moved"))
    logs.touch()

    with checked_writes(sites, tmp_path) as writers:
        succeed(sites)
        old.stop(primary)
        until("it leads", lambda: old.status(stuck)["register"]["primary"]["name"] == stuck)
        # A promotion begins once the register has been unchanged for this long.
        led_at = time.monotonic()
        while time.monotonic() - led_at < 3 * DCS_FRESH:
            wait_commit(writers)
            assert old.status(stuck)["register"]["term"] == 0
        old.stop(stuck)
        old.start()
