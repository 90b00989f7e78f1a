"""What a member keeps in its state directory. Other releases read the fields by these names."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import Enum

from pgregent.core.types.register import NOBODY, Incarnation, Register, Stored


class Stage(Enum):
    """What is being done to the data directory; anything but NONE makes its content unusable."""

    NONE = "none"
    CLONE = "clone"
    REWIND = "rewind"
    REWOUND = "rewound"
    """Rewound, and consistent only once it has replayed what it needs of its source's WAL."""


@dataclass(frozen=True, slots=True)
class Durable(Stored):
    """What a member must not forget. Persisted before anything that follows from it is done.

    A member is sealed while its newest register is an election's, or is `sealed_seq`; only a later
    one lifts the seal.
    """

    incarnation: Incarnation
    register: Register | None = None
    promoting: int = 0
    """The term of a requested promotion that may still complete; 0: none."""
    promoted: int = 0
    """The term that this data directory was seen to be the primary of."""
    stage: Stage = Stage.NONE
    rewound: int = 0
    """While the stage is REWOUND, the term of the primary that the data was rewound from."""
    handing: int = 0
    """The seq of the register that this primary last tried to replace in a switchover; 0: never."""
    sealed_seq: int = 0
    """The seq of the register under which this member has voted early; 0: none."""
    remade: int = 0
    """The number of this data directory in the incarnation's id; 0 for the member's first one."""
    rewritten: int = 0
    """The seq and round under which it last tried to write a lost register again; 0: never."""
    beats: int = 0
    """Higher than the number of every heartbeat that this member has sent."""
    may_start: bool = False
    """Whether the stopped server may be started while the cluster is paused: an agent has stopped
    it, or the operator wants it started."""
    told: int = 0
    """The term in which the server, before it accepted connections, was last configured to stream
    from a member; 0: never, or by an older release."""
    relayed: Incarnation = NOBODY
    """The cascading upstream from which this standby may have WAL that is not verified yet."""
    relayed_in: int = 0
    """The term in which this standby was configured to stream from `relayed`."""
    resigned: Incarnation | None = None
    """This member's former incarnation that won a term, and has acknowledged no commit in it."""
    upgrade: int = 0
    """The id of the upgrade whose files this member has yet to install or remove; 0: none."""
    upgraded: int = 0
    """The id of the last committed upgrade whose version this member has changed to."""
    restored: int = 0
    """The id of the last restore from before which this member has no data in use."""
    api_urls: Mapping[str, str] = field(default_factory=dict[str, str])
    """The address of each member's agent, by name, for a start without the DCS."""
