"""The configuration, as far as the core needs it."""

from dataclasses import dataclass, field
from enum import Enum
from functools import lru_cache


@lru_cache(maxsize=256)
def site_key(site: str) -> str:
    """What site names are compared by: "DC-1" is "dc1"."""
    return "".join(c for c in site.casefold() if c.isalnum())


class CrossSite(Enum):
    """Patroni's values of synchronous_cross_site; see core/sites.py."""

    ANY = "any"
    PREFER_REMOTE = "prefer_remote"
    REMOTE_ONLY = "remote_only"
    PREFER_LOCAL = "prefer_local"
    LOCAL_ONLY = "local_only"
    BALANCED = "balanced"

    @property
    def promises_two_sites(self) -> bool:
        """Whether it puts every commit into a second site, as long as a standby streams there."""
        return self in (CrossSite.PREFER_REMOTE, CrossSite.REMOTE_ONLY, CrossSite.BALANCED)


@dataclass(frozen=True, slots=True)
class Settings:
    """Durations are in seconds."""

    name: str
    suspect_after: float = 1.0
    lease: float = 5.0
    short_lease: bool = True
    silence_timeout: float = 0.0
    """The least silence after which an asynchronous primary is replaced."""
    isolation_timeout: float = float("inf")
    """The longest that an asynchronous primary serves without the DCS or a majority of members."""
    kill_after: float = 30.0
    """The time without contact after which a suspended primary is killed."""
    damped_timeout: float = 20.7
    damping_period: float = 600.0
    """See core/failover/damping.py."""
    standby_grace: float = 5.0
    synchronous_node_count: int = 1
    minimum_k: int = 0
    synchronous: bool = True
    site: str = ""
    sites: tuple[str, ...] = ()
    """The only valid sites; empty: any."""
    cross_site: CrossSite = CrossSite.ANY
    failback_member: str = ""
    failback_site: str = ""
    failback_empties_unlogged: bool = False
    failback_after: float = 300.0
    """See core/operations/failback.py."""
    maximum_lag: int = 1 << 20
    """Bytes of WAL that a new primary may lack in asynchronous mode."""
    startup_grace: float = 5.0
    """For an agent or a primary to come up. No key sets it."""
    primary_start_timeout: float = 300.0
    slot_ttl: float = 1800.0
    paused: bool = False
    nofailover: bool = False
    priority: int = 1
    nosync: bool = False
    sync_priority: int = 1
    """Commits wait for this standby only while too few standbys with a higher priority stream."""
    noloadbalance: bool = False
    read_only_max_lag: float = 30.0
    """See core/read_only_lag.py; 0: no limit."""
    replicate_from: str = ""
    """The cascading upstream (tag replicatefrom); empty: the primary."""
    clone_source: bool = False
    """Whether other members clone this one instead of the primary (tag clonefrom)."""
    can_restore_without_primary: bool = False
    """Whether it has a command that restores a backup while there is no primary."""
    nostream: bool = False
    """Whether this standby gets its WAL from the archive alone."""
    follows: bool = False
    """Whether this is to be a standby cluster: one of its members streams from another cluster."""
    follows_host: bool = False
    """Whether a host of that cluster is configured, and not only its archive."""
    promotes: bool = False
    """Whether the operator promotes this standby cluster, so that it gets a primary."""
    pre_promote: tuple[str, ...] = field(default=(), repr=False)
    before_stop: tuple[str, ...] = field(default=(), repr=False)
    script_timeout: float = 60.0
    """See core/scripts.py."""
    use_pg_rewind: bool = True
    use_slots: bool = True
    host: str = ""
    port: int = 0
    api_url: str = ""
    agent_pid: int = 0
