"""The log of the HAProxy and PgBouncer watchers."""

import logging
import sys
from collections.abc import Mapping

log = logging.getLogger("pgregent")


def configure_log() -> None:
    logging.basicConfig(
        level=logging.INFO,
        stream=sys.stderr,
        format="%(asctime)s.%(msecs)03d %(levelname)s %(message)s",
        datefmt="%Y-%m-%d %H:%M:%S",
    )


class UnreachableAgents:
    """Logs each change of the reason why an agent is not connected."""

    def __init__(self) -> None:
        self._reasons: Mapping[str, str] = {}

    def log(self, reasons: Mapping[str, str]) -> None:
        for name, reason in reasons.items():
            if self._reasons.get(name) != reason:
                log.warning("%s", reason)
        for name in self._reasons.keys() - reasons.keys():
            log.info("connected to agent %s", name)
        self._reasons = reasons
