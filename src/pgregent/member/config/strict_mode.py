"""The strict mode that `init` and the chart give a new cluster with enough members.

`strict_after_first_standby` also tells it from a strict mode that an operator has set himself. That
one has no exception, and does not depend on the number of members.
"""

from collections.abc import Mapping
from typing import Any

from pgregent.common.utilities.booleans import is_off, is_on

STRICT = "synchronous_mode_strict"
AFTER_FIRST_STANDBY = "strict_after_first_standby"
NEW_CLUSTER = {STRICT: True, AFTER_FIRST_STANDBY: True}
MEMBERS_MIN = 3
"""With fewer members that can be synchronous, each stop of a standby would block the commits."""


def depends_on_members(config: Mapping[str, Any]) -> bool:
    """Whether a dynamic configuration has that strict mode in force."""
    is_synchronous = not is_off(config.get("synchronous_mode", "off"))
    return is_synchronous and all(is_on(config.get(key)) for key in NEW_CLUSTER)


def of_copy(source: Mapping[str, Any], own: Mapping[str, Any]) -> dict[str, Any]:
    """Return the keys of strict mode for a cluster that has the configuration `own`, and takes over
    that of `source`. It keeps its own keys, unless the operator has made `source` strict."""
    keys = {key: own[key] for key in NEW_CLUSTER if key in own}
    if is_on(source.get(STRICT)) and not is_on(source.get(AFTER_FIRST_STANDBY)):
        return dict.fromkeys(keys, False) | {STRICT: True}
    return keys
