"""The configuration, as far as the core needs it."""

from dataclasses import dataclass, field
from enum import Enum
from functools import lru_cache


@lru_cache(maxsize=256)
def site_key(site: str) -> str:
    """Normalize a site name for comparisons, ignoring case and punctuation: "DC-1" becomes
    "dc1"."""
    return "".join(c for c in site.casefold() if c.isalnum())


class CrossSite(Enum):
    """Patroni's values of synchronous_cross_site; see core/synchronous/sites.py."""

    ANY = "any"
    PREFER_REMOTE = "prefer_remote"
    REMOTE_ONLY = "remote_only"
    PREFER_LOCAL = "prefer_local"
    LOCAL_ONLY = "local_only"
    BALANCED = "balanced"

    @property
    def promises_two_sites(self) -> bool:
        """Whether this mode stores every commit in a second site, as long as a standby streams
        there."""
        return self in (CrossSite.PREFER_REMOTE, CrossSite.REMOTE_ONLY, CrossSite.BALANCED)


@dataclass(frozen=True, slots=True, kw_only=True)
class Settings:
    """The configuration values on which this member's decisions depend. Durations are in
    seconds."""

    name: str
    failover_timeout: float = 0.0
    """How long a silent primary is tolerated; 0 if that follows from the other timers. `lease` and
    `silence_timeout` follow from it; see `with_failover_timeout` and `with_default_timeout`."""
    suspect_after: float = 1.0
    lease: float = 5.0
    short_lease: bool = True
    has_watchdog: bool = False
    """Whether a device resets this host before the lease ends, if the guard does not act."""
    silence_timeout: float = 0.0
    """For how many seconds an asynchronous primary may be silent, with no sign of a crash, before
    it is replaced."""
    isolation_timeout: float = float("inf")
    """The longest that an asynchronous primary serves without the DCS or a majority of members."""
    kill_after: float = 30.0
    """Seconds without contact to the DCS or the standbys after which the guard kills a primary that
    it has suspended."""
    damped_timeout: float = 20.7
    """The least silence after which a primary is replaced while failovers are damped or futile."""
    damping_period: float = 600.0
    """After two failovers of a merely silent primary within this many seconds, the next such
    failover requires `damped_timeout` seconds of silence. 0 turns this damping off."""
    standby_grace: float = 5.0
    synchronous_node_count: int = 1
    minimum_k: int = 0
    strict_after_first_standby: bool = False
    """Whether `minimum_k` spares a primary that an operator has left alone, until a standby
    streams."""
    synchronous: bool = True
    site: str = ""
    sites: tuple[str, ...] = ()
    """The site names that members may use. If this is empty, any name is valid."""
    cross_site: CrossSite = CrossSite.ANY
    failback_member: str = ""
    failback_site: str = ""
    disposable_unlogged_tables: bool = False
    failback_after: float = 300.0
    """For how many seconds the preferred member must be healthy before the primary role is switched
    back to it; see core/operations/failback.py."""
    maximum_lag: int = 1 << 20
    """Bytes of WAL that a new primary may lack in asynchronous mode."""
    startup_grace: float = 5.0
    """Seconds that an agent or a primary is given to come up. Users cannot configure this."""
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
    """Seconds of replay lag above which a standby gets no new read-only sessions; 0: no limit."""
    replicate_from: str = ""
    """The cascading upstream (tag replicatefrom); empty: the primary."""
    clone_source: bool = False
    """Whether other members clone this one instead of the primary (tag clonefrom)."""
    repairs_in_place: bool = False
    """Whether this member's first replica method has `keep_data`, and so updates the old files."""
    can_restore_without_primary: bool = False
    """Whether this member has a command that restores a backup, and that works without a
    primary."""
    nostream: bool = False
    """Whether this standby gets its WAL from the archive alone."""
    is_standby_cluster: bool = False
    """Whether this is to be a standby cluster: one of its members streams from another cluster."""
    follows_host: bool = False
    """For a standby cluster, whether a host of the upstream cluster is configured to stream from,
    and not only a WAL archive."""
    promotes: bool = False
    """Whether the operator promotes this standby cluster, so that it gets a primary."""
    promotion_lsn: int = 0
    """In a planned switch, how far the WAL of the member that is promoted must go."""
    pre_promote: tuple[str, ...] = field(default=(), repr=False)
    before_stop: tuple[str, ...] = field(default=(), repr=False)
    script_timeout: float = 60.0
    """For how many seconds the user's `pre_promote` or `before_stop` script may run."""
    use_pg_rewind: bool = True
    use_slots: bool = True
    host: str = ""
    port: int = 0
    api_url: str = ""
    agent_pid: int = 0
