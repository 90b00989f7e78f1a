"""How long failed work pauses before its next attempt."""

from dataclasses import dataclass

ERROR_HEAD = 150
ERROR_TAIL = 650
"""How many characters are kept from the start and the end of a long error message. The message is
shortened because every heartbeat repeats it."""
_NEXT_ATTEMPT = "; next attempt at "


@dataclass(frozen=True, slots=True, kw_only=True)
class Backoff:
    """A pause of `first` seconds after each of the first `steady` failures, which then doubles with
    each failure, up to `limit`."""

    first: float
    limit: float
    steady: int = 1

    def pause(self, failures: int) -> float:
        """Seconds to wait after this many failures in a row."""
        doublings = min(max(0, failures - self.steady), 30)
        return min(self.limit, self.first * (1 << doublings))


@dataclass(slots=True, kw_only=True)
class Retry:
    """The retry state of one kind of work, such as a clone, whose last attempt has failed."""

    target: object
    """The member, sync set or upgrade that the attempts were for."""
    since: float
    """When the current series of failures began."""
    lasted: float = 0.0
    """Seconds between the first and the latest failure."""
    error: str = ""
    failures: int = 0
    """The number of failed attempts since the retry delay was last reset to its minimum."""
    due: float = 0.0
    due_epoch: float = 0.0
    """The time of the next attempt by the wall clock. `due` is that time by the monotonic clock."""
    earliest: float = 0.0
    """The time of the next attempt if the pause is reset to its shortest length."""
    wanted_at: float = float("-inf")
    """When the failed work was last seen to be still needed: it was running, or waiting for a
    retry."""


def shortened(error: str) -> str:
    """The error message as one line, without its middle if it is too long."""
    line = " ".join(error.split())
    if len(line) <= ERROR_HEAD + ERROR_TAIL:
        return line
    return f"{line[:ERROR_HEAD]} … {line[-ERROR_TAIL:]}"


def next_attempt_at(epoch: float) -> str:
    """The end of a message about failed work that is tried again at this Unix time."""
    minutes, seconds = divmod(round(epoch) % 86400, 60)
    return f"{_NEXT_ATTEMPT}{minutes // 60:02}:{minutes % 60:02}:{seconds:02} UTC"


def without_next_attempt(text: str) -> str:
    """The part of a message that stays the same from one attempt to the next."""
    return text.partition(_NEXT_ATTEMPT)[0]
