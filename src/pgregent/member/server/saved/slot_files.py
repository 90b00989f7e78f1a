"""Stores the agent's own lists of replication slots."""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, replace

from pgregent.common.utilities import state_files
from pgregent.common.utilities.atomic_files import write_file
from pgregent.member.server.server_config import ServerConfig
from pgregent.postgres.datadir import slot_state
from pgregent.postgres.instance import Directories

CREATED_FILE = "slots"
"""The file in the state directory that lists the configured physical slots which agents created."""
TRACKED_FILE = "logical-slots.json"
"""See Tracked. Separate from CREATED_FILE, whose slots are dropped once `slots` omits them."""
DISCONNECTIONS_FILE = "disconnected-consumers.json"
"""See Disconnection."""
PROMOTION_FILE = "promotion.json"
"""Exists from the promotion request until the new primary is ready for logical consumers."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Tracked:
    """The logical slots that the primary was last known to have. Slots of these names on a standby
    are copies, except for `foreign` ones."""

    names: frozenset[str] = frozenset()
    timeline: int = 0
    """The timeline on which this member had them as the primary; 0 if it was a standby."""
    foreign: frozenset[str] = frozenset()
    """Slots that users had created on this standby before the primary got one of the same name."""
    lost: frozenset[str] = frozenset()
    """The listed slots that this member, as the primary, has found lost. `names` omits them."""
    unprotected: frozenset[str] = frozenset()
    """The slots whose consumers did not wait for the standbys."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Disconnection:
    """The agent has disconnected a slot's consumer `count` times, most recently `at` this time."""

    at: float
    count: int
    confirmed_lsn: int = 0
    """The slot's position after the disconnection."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Promotion:
    """This server is being promoted to `timeline`; core.effects.Promote explains the rest."""

    timeline: int
    sent: int
    accepts_loss: bool = False
    unusable: tuple[str, ...] = ()
    """The slot copies that start after the end of WAL, if no session could drop them before."""
    unprotected: frozenset[str] = frozenset()
    """See Tracked. `save_promotion` fills this in."""


def set_flags(config: ServerConfig) -> None:
    """Clear `synced` in a stopped server's tracked slots: on a standby, only PostgreSQL's own
    synchronization may advance such a slot. Set `failover`, as the primary does in the originals,
    so that consumers wait from the moment of a promotion. Raises Refused."""
    tracked = read_tracked(config)
    names = (tracked.names - tracked.foreign) | config.slots.logical_slots.keys()
    slot_state.set_failover_flags(config, names)


def read_tracked(dirs: Directories) -> Tracked:
    """Return what `save_tracked` last saved."""
    return state_files.load(dirs.state_dir / TRACKED_FILE, Tracked) or Tracked()


def save_tracked(dirs: Directories, tracked: Tracked) -> None:
    """Save the list of tracked slots if it has changed. Raises Refused."""
    before = read_tracked(dirs)
    if tracked != before and (tracked.names or tracked.lost or before.names or before.lost):
        state_files.save(dirs.state_dir / TRACKED_FILE, tracked)


def add_tracked(dirs: Directories, names: frozenset[str]) -> None:
    """Save that the primary has had these slots too. Raises Refused."""
    before = read_tracked(dirs)
    save_tracked(dirs, replace(before, names=before.names | names))


def write_tracked(
    config: ServerConfig, names: Iterable[str], unprotected: frozenset[str] = frozenset()
) -> None:
    """Save on a standby which logical slots the primary has; see Tracked. Raises Refused."""
    names = frozenset(names)
    before = read_tracked(config)
    foreign = frozenset[str]()
    if (config.data_dir / "standby.signal").exists():
        new = names - before.names - config.slots.logical_slots.keys()
        foreign = slot_state.unsynced_logical_slots(config, new | before.foreign)
    save_tracked(config, Tracked(names=names, foreign=foreign, unprotected=unprotected))


def read_disconnections(dirs: Directories) -> dict[str, Disconnection]:
    """Return the consumers that this member's agents have disconnected, by slot."""
    path = dirs.state_dir / DISCONNECTIONS_FILE
    return state_files.load(path, dict[str, Disconnection]) or {}


def write_disconnections(dirs: Directories, found: Mapping[str, Disconnection]) -> None:
    """Save the disconnections of the slots' consumers if they have changed. Raises Refused."""
    if found != read_disconnections(dirs):
        state_files.save(dirs.state_dir / DISCONNECTIONS_FILE, found)


def save_promotion(dirs: Directories, promotion: Promotion) -> None:
    """Save a promotion, with the slots that are unprotected. Raises Refused."""
    promotion = replace(promotion, unprotected=read_tracked(dirs).unprotected)
    if (before := read_promotion(dirs)) is not None and before.timeline == promotion.timeline:
        # An earlier agent's attempt may have known more.
        promotion = replace(promotion, sent=max(promotion.sent, before.sent))
    state_files.save(dirs.state_dir / PROMOTION_FILE, promotion)


def read_promotion(dirs: Directories) -> Promotion | None:
    """Return what `save_promotion` saved for an unfinished promotion."""
    return state_files.load(dirs.state_dir / PROMOTION_FILE, Promotion)


def add_created(dirs: Directories, names: Iterable[str]) -> None:
    """Record that this member's agent creates these configured slots. Raises Refused."""
    before = read_created(dirs)
    if not before.issuperset(names):
        write_created(dirs, before.union(names))


def read_created(dirs: Directories) -> frozenset[str]:
    """Return the slots that this member's agent has created from the configuration."""
    try:
        return frozenset((dirs.state_dir / CREATED_FILE).read_text().split())
    except OSError:
        return frozenset()


def write_created(dirs: Directories, names: frozenset[str]) -> None:
    write_file(dirs.state_dir / CREATED_FILE, "".join(f"{name}\n" for name in sorted(names)))
