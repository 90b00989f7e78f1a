"""What a member keeps in its state directory. Other releases read it, so its JSON keys stay."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import Enum

from pgregent.core.types.register import NOBODY, Incarnation, Position, Register, Stored, stored_as


class Stage(Enum):
    """Which unfinished clone or rewind has made the data directory unusable; NONE if none has."""

    NONE = "none"
    CLONE = "clone"
    REWIND = "rewind"
    REWOUND = "rewound"
    """pg_rewind has finished, but the data is consistent only after the server has replayed enough
    WAL from the primary that it was rewound from."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Absence:
    """A member has sent no heartbeat after number `beat`, which arrived at the wall clock time
    `since`."""

    beat: int
    since: float


@dataclass(frozen=True, slots=True, kw_only=True)
class Durable(Stored):
    """The state that has to survive a crash. The agent syncs each change to disk before acting on
    it.

    This state also records the seal, a voter's promise to take no more WAL from the old primary.
    The member is sealed while `register` shows an election, or has the version `sealed_seq`. Only a
    later version of the register lifts the seal.
    """

    incarnation: Incarnation
    register: Register | None = None
    promoting: int = 0
    """The term of a requested promotion that may still complete; 0: none."""
    promoted: int = 0
    """The last term in which the server ran as the primary with this data directory."""
    stage: Stage = Stage.NONE
    rewound: int = 0
    """While the stage is REWOUND, the term of the primary that the data was rewound from."""
    consistent_at: Position | None = None
    """While the stage is REWOUND, the end of the WAL that the data needs. It counts only if its
    timeline is `rewound`, because an older release does not update it."""
    handover_seq: int = field(default=0, metadata=stored_as("handing"))
    """The version (`seq`) of the register that this member last tried to overwrite to begin a new
    term without an election, as in a switchover or an upgrade; 0: never. That write may have
    succeeded even if no reply came."""
    sealed_seq: int = 0
    """The version (`seq`) of the register under which this member has voted early, that is, before
    the register showed an election; 0: none."""
    incarnation_count: int = field(default=0, metadata=stored_as("remade"))
    """The highest counter used or reserved for the incarnation's id. It grows whenever the member
    gets a new identity, as after a clone or a rewind, and is 0 for the first identity."""
    dcs_restore_seq: int = field(default=0, metadata=stored_as("rewritten"))
    """The number that this member used as `seq` and `round` when it last tried to restore a
    register that the DCS had lost; 0: never. The next attempt uses a higher number."""
    beats: int = 0
    """Higher than the number of every heartbeat that this member has sent."""
    may_start: bool = False
    """Whether the stopped server may be started while the cluster is paused: an agent has stopped
    it, or the operator wants it started."""
    followed_while_starting: int = field(default=0, metadata=stored_as("told"))
    """The last term in which the agent configured the server to stream from another member while
    the server did not accept connections yet; 0: the server was last started without an upstream,
    or by an older release."""
    cascaded_from: Incarnation = field(default=NOBODY, metadata=stored_as("relayed"))
    """The standby from which this standby has streamed (cascading replication), until the WAL from
    there is verified to be the cluster's own; else NOBODY."""
    cascaded_in_term: int = field(default=0, metadata=stored_as("relayed_in"))
    """The term in which this standby was configured to stream from `cascaded_from`."""
    resigned: Incarnation | None = None
    """The former identity under which this member was chosen as the primary, and then gave up that
    role without having acknowledged a commit."""
    upgrade: int = 0
    """The id of the upgrade whose files this member has yet to install or remove; 0: none."""
    upgraded: int = 0
    """The id of the last major upgrade for which this member has switched to the new version."""
    restored: int = 0
    """The id of the last restore of the cluster that this member has caught up with: the member no
    longer uses any data from before that restore."""
    api_urls: Mapping[str, str] = frozendict()
    """The address of each member's agent, by name, for a start without the DCS."""
    absences: Mapping[str, Absence] = frozendict()
    """The members that are absent, by name, so that a new agent does not extend the time for which
    their slots are kept."""
