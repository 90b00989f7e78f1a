"""The keys of agent.yml that `install` has copied from a second site's upstream. They are recorded,
so that a later folder gets the same ones, and nothing is copied twice."""

import json
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from pgregent.common.utilities.atomic_files import write_file
from pgregent.core.errors import Refused
from pgregent.member.config.dynamic import DYNAMIC_HBA
from pgregent.member.config.yaml_edit import overlay
from pgregent.setup.hosts.merge import read_text
from pgregent.setup.hosts.services import Manifest

RECORD = Path("/var/lib/pgregent/installed/upstream.json")
RULES = "pg_hba"
"""The key for lines of the member's own pg_hba."""


def with_keys(agent: str, host: Manifest, copied: Mapping[str, Any] | None) -> str:
    """Add the `copied` keys to the text of agent.yml, or else the recorded ones. A cluster that has
    left its upstream keeps only the member's own settings. Raises Refused."""
    try:
        keys = json.loads(read_text(RECORD) or "{}") if copied is None else {**copied}
    except ValueError:
        raise Refused(f"{RECORD} is damaged: restore it, or remove it", "damaged_file") from None
    if host.standby_of is None:
        keys.pop("bootstrap", None)
    # The server's rules must come before the generated ones for clients, as dynamic lines do.
    marker = f"    - {json.dumps(DYNAMIC_HBA)}\n"
    rules = (f"    - {json.dumps(line, ensure_ascii=False)}\n" for line in keys.pop(RULES, ()))
    return overlay(agent.replace(marker, marker + "".join(rules)), keys)


def record(copied: Mapping[str, Any]) -> None:
    write_file(RECORD, json.dumps(copied))
