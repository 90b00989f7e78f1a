"""A member or a guard of a release without the short lease keeps the full lease in force."""

import signal
import time
from pathlib import Path

import pytest

from tests.cluster.leases import short_lease_standbys
from tests.cluster.processes import alive, send, wait_for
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
    full_lease = f"would take over, after {LEASE:.0f} s"
    with Site(bin_dir, ("n1", "n2"), {"synchronous_mode": False}) as site:
        site.start("n1", release=older).wait_for("/primary")
        site.start("n2")
        wait_for_takeover_text(site, "n1", full_lease)

        agent = site.get("n1", "/pgregent/status")[1]["processes"]["agent"]
        send([agent], signal.SIGUSR1)
        wait_for("the older agent exits", lambda: not alive(agent), timeout=WITHIN_S)
        site.start("n1").wait_for("/primary", "n1")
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
