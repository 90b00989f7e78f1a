"""Waits before a switchover until the candidate's cache is warm."""

import secrets
import time

from pgregent.common.messages.operations import StartSwitchover
from pgregent.common.messages.warmup import WarmUp
from pgregent.core.errors import Refused, Unavailable
from pgregent.operations.client.output import Steps
from pgregent.operations.client.target import Target

_SHOW_EVERY_S = 2.0


def wait_for_warm_cache(target: Target, primary: str, asked: StartSwitchover, steps: Steps) -> None:
    """Wait for the candidate's cache. This never fails, since the primary may be unwell."""
    ticket = secrets.token_hex(8)
    request = WarmUp(ticket=ticket, term=asked.term, candidate=asked.candidate, site=asked.site)
    show_at = _SHOW_EVERY_S / 2
    try:
        while not (progress := target.ask(primary, request)).is_done:
            if steps.seconds >= progress.wait:
                steps.show(f"warmup.wait is over, so queries may be slow at first; {progress.text}")
                return
            if steps.seconds >= show_at:
                if not steps.last:
                    skip = "`pgregent switchover --skip-warmup` does not wait"
                    steps.show(f"waiting up to {progress.wait:g} s for a warm cache; {skip}")
                steps.show(progress.text)
                show_at = steps.seconds + _SHOW_EVERY_S
            time.sleep(0.05 if steps.seconds < _SHOW_EVERY_S else 0.5)
    except (Refused, Unavailable) as error:
        steps.show(f"not waiting for a warm cache: {error}")
        return
    if progress.text or steps.last:
        steps.show(progress.text or "the warmup has ended")
