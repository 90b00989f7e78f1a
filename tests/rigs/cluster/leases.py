"""Reads what an asynchronous primary's agent reports about its short lease."""

import re
import urllib.request

from pgregent.common.ports.time_limits import time_limit


def short_lease_standbys(api_url: str) -> int | None:
    """Return the metric `pgregent_short_lease_standbys`, or None if the agent does not serve it."""
    try:
        with urllib.request.urlopen(f"{api_url}/metrics", timeout=time_limit(2)) as answer:
            text = answer.read().decode()
    except OSError:
        return None
    found = re.search(r"^pgregent_short_lease_standbys\S* (\d+)", text, re.MULTILINE)
    return int(found[1]) if found else None
