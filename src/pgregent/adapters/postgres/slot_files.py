"""Reads the files in which PostgreSQL keeps replication slots (ReplicationSlotOnDisk in slot.c),
and keeps the agent's own lists of slots."""

import json
import struct
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from pgregent.adapters.postgres.atomic_files import write_file
from pgregent.adapters.postgres.server_config import ServerConfig

MADE = "slots"
"""The file in the state directory that names the slots that agents created for the operator."""
TRACKED = "logical-slots.json"
"""See Tracked. Not part of MADE: an agent drops those slots once `slots` no longer lists them."""
PROMOTION = "promotion.json"
"""It exists from the request for a promotion until the new primary is ready for its consumers."""
FAILOVER_SINCE = 17
"""The first major version of PostgreSQL whose slots have the flags `failover` and `synced`."""

_CHECKSUM, _CHECKED_FROM = 4, 8
_SYNCED, _FAILOVER = 193, 194
_FIELDS = struct.Struct("=80xII8xQ4s4xQ")
"""database (0: physical), persistency (0: permanent), restart_lsn, invalidated, confirmed_flush."""


@dataclass(frozen=True, slots=True)
class Tracked:
    """The logical slots that the primary was last known to have. Slots of these names on a standby
    are copies, except for `foreign` ones."""

    names: frozenset[str] = frozenset()
    timeline: int = 0
    """The timeline on which this member had them as the primary; 0 if it was a standby."""
    foreign: frozenset[str] = frozenset()
    """Slots that users had created on this standby before the primary got one of the same name."""


def restart_lsn(state: bytes) -> int:
    """From where on the slot needs WAL."""
    return int(_FIELDS.unpack_from(state)[2])


def logical(data_dir: Path) -> frozenset[str]:
    """The names of the logical slots of a server in `data_dir`."""
    return frozenset(_logical_states(data_dir))


def usable(data_dir: Path) -> dict[str, int]:
    """The permanent logical slots that are not invalidated, and their confirmed_flush_lsn as of the
    last time that PostgreSQL saved them."""
    found: dict[str, int] = {}
    for name, state in _logical_states(data_dir).items():
        _, persistency, restart, invalidated, confirmed = _FIELDS.unpack_from(state)
        if not persistency and restart and not any(invalidated):
            found[name] = confirmed
    return found


def _logical_states(data_dir: Path) -> dict[str, bytes]:
    found: dict[str, bytes] = {}
    with suppress(OSError):  # The data directory may be replaced just now.
        for file in (data_dir / "pg_replslot").glob("*/state"):
            with suppress(FileNotFoundError):  # It is being dropped.
                state = file.read_bytes()
                named = not file.parent.name.endswith(".tmp")
                if named and len(state) >= _FIELDS.size and _FIELDS.unpack_from(state)[0]:
                    found[file.parent.name] = state
    return found


def set_flags(config: ServerConfig) -> None:
    """Clear `synced` in a stopped server's tracked slots: only PostgreSQL's own synchronization may
    advance such a slot on a standby. Set `failover` in those of the configuration, as the primary
    does in the originals. Raises Refused."""
    names = tracked(config).names | config.decoding_slots.keys()
    if not names or config.major < FAILOVER_SINCE:
        return
    for name, state in _logical_states(config.data_dir).items():
        if name in names and len(state) > _FAILOVER and _checksummed(state) == state:
            flags = bytes((0, state[_FAILOVER] or name in config.decoding_slots))
            changed = _checksummed(state[:_SYNCED] + flags + state[_FAILOVER + 1 :])
            if changed != state:
                write_file(config.data_dir / "pg_replslot" / name / "state", changed, config.owner)


def _checksummed(state: bytes) -> bytes:
    """`state` with the CRC-32C of its content."""
    crc = 0xFFFFFFFF
    for byte in state[_CHECKED_FROM:]:
        crc ^= byte
        for _ in range(8):
            crc = crc >> 1 ^ (0x82F63B78 if crc & 1 else 0)
    return state[:_CHECKSUM] + struct.pack("=I", crc ^ 0xFFFFFFFF) + state[_CHECKED_FROM:]


def tracked(config: ServerConfig) -> Tracked:
    """What this member's agents have noted last."""
    try:
        found = json.loads((config.state_dir / TRACKED).read_bytes())
        names, foreign = (frozenset(map(str, found[key])) for key in ("names", "foreign"))
        return Tracked(names, int(found["timeline"]), foreign)
    except (OSError, ValueError, KeyError, TypeError):
        return Tracked()


def track(config: ServerConfig, names: Iterable[str], timeline: int = 0) -> None:
    """Note which logical slots the primary has; see Tracked. Raises Refused."""
    names, before = frozenset(names), tracked(config)
    if not (names or before.names):
        return
    foreign = frozenset[str]()
    if not timeline and (config.data_dir / "standby.signal").exists():
        new = names - before.names - config.decoding_slots.keys()
        here = _logical_states(config.data_dir)
        foreign = frozenset(
            name
            for name in here.keys() & (new | before.foreign)
            if config.major < FAILOVER_SINCE or not here[name][_SYNCED]
        )
    if Tracked(names, timeline, foreign) != before:
        found = {"names": sorted(names), "timeline": timeline, "foreign": sorted(foreign)}
        write_file(config.state_dir / TRACKED, json.dumps(found) + "\n")


def note_promotion(config: ServerConfig, timeline: int, sent: int, accepts_loss: bool) -> None:
    """Note that this server is promoted to `timeline`; see core.effects.Promote for the others.
    Raises Refused."""
    if (before := noted_promotion(config)) is not None and before[0] == timeline:
        sent = max(sent, before[1])  # An earlier agent's attempt may have known more.
    noted = {"timeline": timeline, "sent": sent, "accepts_loss": accepts_loss}
    write_file(config.state_dir / PROMOTION, json.dumps(noted))


def noted_promotion(config: ServerConfig) -> tuple[int, int, bool] | None:
    """What `note_promotion` was told of a promotion that is not finished."""
    try:
        found = json.loads((config.state_dir / PROMOTION).read_bytes())
        return int(found["timeline"]), int(found["sent"]), bool(found.get("accepts_loss"))
    except (OSError, ValueError, KeyError, TypeError):
        return None


def note_made(config: ServerConfig, names: Iterable[str]) -> None:
    """Note that agents of this member create these slots for the operator. Raises Refused."""
    before = made(config)
    if not before.issuperset(names):
        write_made(config, before.union(names))


def made(config: ServerConfig) -> frozenset[str]:
    """The slots that agents of this member have created for the operator."""
    try:
        return frozenset((config.state_dir / MADE).read_text().split())
    except OSError:
        return frozenset()


def write_made(config: ServerConfig, names: frozenset[str]) -> None:
    write_file(config.state_dir / MADE, "".join(f"{name}\n" for name in sorted(names)))
