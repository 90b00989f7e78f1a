"""The leases of an asynchronous cluster with members or guards of earlier releases."""

import signal
import time
from pathlib import Path

import pytest

from pgregent.adapters.faults import frozen
from tests.cluster.faults import HeldSession
from tests.cluster.leases import short_lease_standbys
from tests.cluster.processes import alive, belonging_to, send, wait_for
from tests.cluster.site import HOST, WITHIN_S, Site
from tests.releases import source_of

pytestmark = pytest.mark.needs("git")

WITHOUT_SHORT_LEASE = "16854a1"
"""The first release cannot take part: it refuses asynchronous mode."""
LEASE = 5.0


def holders(site: Site, primary: str) -> int | None:
    return short_lease_standbys(f"http://{HOST}:{site.rest[primary]}")


def wait_for_takeover_text(site: Site, primary: str, text: str) -> None:
    def says_so() -> bool:
        return text in site.get(primary, "/pgregent/status")[1].get("if_dies", {}).get(primary, "")

    wait_for(f"{primary} reports {text!r}", says_so, timeout=WITHIN_S)


def test_older_guards_and_members_keep_the_full_lease(bin_dir: Path, tmp_path: Path) -> None:
    older = source_of(WITHOUT_SHORT_LEASE, tmp_path)
    full_lease = f"would take over, after {LEASE + 1.5:.1f} s"
    with Site(bin_dir, ("n1", "n2"), {"synchronous_mode": False}) as site:
        site.start("n1", release=older).wait_for("/primary")
        site.start("n2")
        wait_for_takeover_text(site, "n1", f"would take over, after {LEASE:.0f} s")

        agent = site.get("n1", "/pgregent/status")[1]["processes"]["agent"]
        send([agent], signal.SIGUSR1)
        wait_for("the older agent exits", lambda: not alive(agent), timeout=WITHIN_S)
        site.start("n1").wait_for("/primary", "n1")
        site.patch("n1", "/config", {"primary_silence_timeout": 1.3})
        wait_for_takeover_text(site, "n1", full_lease)
        assert holders(site, "n1") == 0
        began = time.monotonic()
        site.kill("n1")
        site.wait_for("/primary", "n2")
        assert time.monotonic() - began > LEASE

        site.start("n1", release=older).wait_for("/replica", "n1")
        wait_for_takeover_text(site, "n2", full_lease)
        assert holders(site, "n2") == 0
        site.stop("n1")
        site.start("n1")
        wait_for("the short lease", lambda: holders(site, "n2") == 1, timeout=WITHIN_S)
        for name in site.names:
            log = (site.base / name / "agent.log").read_text()
            assert "short lease" not in log and "suspend" not in log


def test_beside_a_release_that_fails_over_after_a_second(bin_dir: Path, tmp_path: Path) -> None:
    """The primary's release decides. An older standby begins an election early, but waits."""
    older = source_of("7fdf951", tmp_path)
    with Site(bin_dir, ("n1", "n2"), {"synchronous_mode": False}) as site:
        site.start("n1").wait_for("/primary")
        site.start("n2", release=older)
        wait_for("the short lease", lambda: holders(site, "n1") == 1, timeout=WITHIN_S)
        with HeldSession(site.conninfo("n1")) as session:
            with frozen(sorted(belonging_to(site.base / "n1"))):
                wait_for("an election", lambda: is_electing(site, "n2"), timeout=WITHIN_S)
                time.sleep(3.0)
            wait_for("it is cancelled", lambda: not is_electing(site, "n2"), timeout=WITHIN_S)
            site.wait_for("/primary", "n1")
            assert session.intact()

        site.wait_for("/replica", "n2")
        site.stop("n1")
        site.wait_for("/primary", "n2")
        site.start("n1")
        wait_for("the short lease", lambda: holders(site, "n2") == 1, timeout=WITHIN_S)
        with HeldSession(site.conninfo("n2")) as session:
            with frozen(sorted(belonging_to(site.base / "n2"))):
                site.wait_for("/primary", "n1")
            site.wait_for("/replica", "n2")
            assert not session.intact()


def is_electing(site: Site, name: str) -> bool:
    return bool(site.get(name, "/pgregent/status")[1]["register"]["electing"])
