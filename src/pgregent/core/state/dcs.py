"""The DCS as last seen. The register itself is saved on disk, in `Durable`."""

from dataclasses import dataclass

from pgregent.core.effects import WriteRegister
from pgregent.core.types.record import Record


@dataclass(slots=True, kw_only=True)
class RegisterLoss:
    """Notes that the DCS has lost data. This object exists while the register in the DCS is
    missing, or is older than this member's copy."""

    seq: int
    """The version (`seq`) of the outdated register in the DCS; 0 if the DCS has no register."""
    beat: int
    """The number of this member's first heartbeat after it noticed that the DCS had lost data, or
    last failed to write the register back. A peer's heartbeat that confirms this number was
    certainly sent after the loss."""
    blocker: str = ""
    """Why this member does not write its copy of the register back to a DCS that has lost it."""

    @property
    def progress(self) -> str:
        """A status text: why this member does not restore the lost register, or that it is
        restoring it."""
        return self.blocker or "restoring the DCS keys"


@dataclass(slots=True, kw_only=True)
class DcsView:
    """What this agent knows from its reads and writes of the DCS. It is kept while the agent
    runs."""

    reads: bool = False
    """Whether the last read succeeded."""
    put_failure: str = ""
    """Why the last write of this member's key failed; empty if it did not."""
    foreign: bool = False
    """Whether the register in the DCS belongs to another cluster. Its version number may still
    equal that of this cluster's register."""
    error: str = "not read yet"
    read_at: float = float("-inf")
    """When this agent sent the last DCS request whose reply showed the newest register."""
    confirmed_at: float = float("-inf")
    """When this agent sent the last DCS request whose reply showed the newest register, with no
    election in progress."""
    register_seen_at: float = float("-inf")
    """When the register's term, round or election was last seen to change."""
    seq_seen_at: float = float("-inf")
    absent_since: float | None = None
    """When a read first showed that the DCS has no register; None once this member has seen one."""
    loss: RegisterLoss | None = None
    restore_requested_at: float = float("-inf")
    """When `pgregent dcs restore` last had this member restore another primary's register."""
    own_record: Record | None = None
    """This member's own heartbeat, as last read back from its key in the DCS."""
    cas: WriteRegister | None = None
    """The write of the register that is in progress."""
    cas_expected: int = 0
    """The version (`seq`) of the register that this agent's last compare-and-swap tried to
    replace."""
    cas_failed_at: float = float("-inf")
    """When a compare-and-swap of the register last failed, or ended with an unknown outcome."""

    @property
    def lost(self) -> bool:
        """Whether the DCS has lost data: its register, the value that names the primary, is missing
        or older than this member's copy."""
        return self.loss is not None

    @property
    def ok(self) -> bool:
        """Whether this member can read and write its own cluster's keys."""
        return self.reads and not self.foreign and not self.put_failure
