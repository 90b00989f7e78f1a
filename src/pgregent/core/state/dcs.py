"""The DCS as last seen. The register itself is saved on disk, in `Durable`."""

from dataclasses import dataclass

from pgregent.core.effects import WriteRegister
from pgregent.core.types.record import Record


@dataclass(slots=True)
class RegisterLoss:
    """Lasts while the register in the DCS is missing, or older than this member's copy."""

    seq: int
    """The seq that the DCS shows; 0: no register."""
    beat: int
    """The first heartbeat that this member sent after it saw the loss: a peer's record that
    mentions this heartbeat is newer than the loss."""
    blocker: str = ""
    """Why this member does not restore the register."""

    @property
    def progress(self) -> str:
        """What the member does about the loss, or waits for."""
        return self.blocker or "restoring the DCS keys"


@dataclass(slots=True)
class DcsView:
    """Lasts as long as the agent."""

    reads: bool = False
    """Whether the last read succeeded."""
    put_failure: str = ""
    """Why the last write of this member's key failed; empty if it did not."""
    foreign: bool = False
    """The DCS shows another cluster's register, which may have the same seq."""
    error: str = "not read yet"
    read_at: float = float("-inf")
    """When the last linearizable read that showed the newest register was asked for."""
    confirmed_at: float = float("-inf")
    """As `read_at`, but of the last read that showed no election."""
    register_seen_at: float = float("-inf")
    """When the register's term, round or election was last seen to change."""
    seq_seen_at: float = float("-inf")
    absent_since: float | None = None
    """When a read first showed that there is no register, as long as this member never saw one."""
    loss: RegisterLoss | None = None
    own_record: Record | None = None
    """This member's key, as last read."""
    cas: WriteRegister | None = None
    """The write of the register that is in progress."""
    cas_expected: int = 0
    cas_failed_at: float = float("-inf")
    """The seq that the last write expected, and when one last failed."""

    @property
    def lost(self) -> bool:
        """Whether the DCS has lost the register."""
        return self.loss is not None

    @property
    def ok(self) -> bool:
        """Whether this member can read and write its own cluster's keys."""
        return self.reads and not self.foreign and not self.put_failure
