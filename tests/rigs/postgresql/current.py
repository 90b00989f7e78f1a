"""Provides PostgreSQL's current minor releases, as far as Debian's stable suites have them.

Neither conda-forge nor the embedded wheel has the releases of November 2026, and an installed
package may be older too. These releases cannot be upgraded to the tests' 18 and 19, so the tests of
major upgrades keep the earlier ones of `versions` and `pinned_debian`.
"""

import re
import subprocess
from functools import cache
from pathlib import Path

from tests.rigs import unstable
from tests.rigs.postgresql import pinned_debian

MAJORS = (15, 17)


@cache
def bin_dir(major: int) -> Path:
    """The test needs "current"."""
    if major == 15:
        package = ("apt-cache", "show", "--no-all-versions", "postgresql-15")
        shown = subprocess.check_output(package, text=True)
        return pinned_debian.bin_dir(re.findall(r"^Version: (\S+)", shown, re.MULTILINE)[0])
    return unstable.unpacked(
        f"postgresql-{major}-current",
        packages=(f"postgresql-{major}", f"postgresql-client-{major}"),
        bin_dir=f"usr/lib/postgresql/{major}/bin",
        further=(),
        suites=("trixie", "trixie-security"),
    )
