"""Makes a new cluster synchronous, unless its file has chosen asynchronous replication.

The default is written into the new cluster's dynamic configuration. A stored configuration without
`synchronous_mode` still means `off`, as for Patroni, so an existing cluster keeps its mode.
"""

from pgregent.core.timing import replaced_after
from pgregent.member.config.dynamic import FAILOVER_TIMEOUT_MAX, Dcs
from pgregent.member.config.schema import AgentConfig
from pgregent.member.config.timers import member_timing


def uses_default_mode(config: AgentConfig) -> bool:
    """Whether the file leaves the mode open. If its parameters ask for asynchronous replication,
    legacy_keys.py has set the mode already."""
    return "synchronous_mode" not in config.bootstrap.dcs.model_fields_set


def with_default_mode(config: AgentConfig) -> Dcs:
    """Return `bootstrap.dcs`, with quorum commit if the file leaves the mode open.

    The failover timeout is then the one that the file gives in asynchronous mode. Its author has
    not chosen the shorter default of synchronous mode, with which more stalls cause failovers.
    """
    dcs = config.bootstrap.dcs
    if not uses_default_mode(config):
        return dcs
    asynchronous = min(round(replaced_after(member_timing(config, dcs)), 2), FAILOVER_TIMEOUT_MAX)
    timeout = dcs.failover_timeout or asynchronous
    return dcs.model_copy(update={"synchronous_mode": "quorum", "failover_timeout": timeout})


def describe_default_mode(config: AgentConfig) -> str:
    """Say what a new cluster gets from a file that leaves the mode open."""
    return (
        "the file does not set bootstrap.dcs.synchronous_mode, so a new cluster gets `quorum`, "
        f"with failover_timeout: {with_default_mode(config).failover_timeout:g}; an existing "
        "cluster keeps its mode"
    )
