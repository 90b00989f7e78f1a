"""Why a member is in a state, or refuses a request: a sentence with a stable code.

docs/messages.md explains each code.
"""


class Reason(str):
    """A sentence for people, whose wording may change, and a `code` for programs and tests, which
    does not. Text that is appended keeps the code. Codes are neither stored nor sent to peers."""

    code: str

    def __new__(cls, code: str, text: str) -> Reason:
        reason = super().__new__(cls, text)
        reason.code = code
        return reason

    def __getnewargs__(self) -> tuple[str, str]:  # pyright: ignore[reportIncompatibleMethodOverride]
        return self.code, str(self)

    def __add__(self, more: str) -> Reason:  # pyright: ignore[reportIncompatibleMethodOverride]
        return Reason(self.code, f"{self}{more}") if more else self


def code_of(text: str) -> str:
    """The code of a reason; empty for other text, such as another program's error."""
    return text.code if isinstance(text, Reason) else ""


NO_CLUSTER = Reason("no_cluster", "there is no cluster yet")
SHUTTING_DOWN = Reason("shutting_down", "the member is shutting down")
PAUSED = Reason("paused", "the cluster is paused: run `pgregent resume`")
ELECTION_STARTED = Reason("election", "an election has started")
CANDIDATE_LOST = Reason("no_candidate", "the candidate can no longer take over")
ELECTED = Reason("is_primary", "the member was elected as the new primary")

UNLOGGED_TABLES = "unlogged_tables"
"""The code of a switchover's refusal because unlogged tables have rows, or may have some."""
UNLOGGED_REMEDY = (
    "keep their rows with ALTER TABLE … SET LOGGED, or give them up with `pgregent switchover "
    "--empty-unlogged-tables` or the setting disposable_unlogged_tables"
)
CANNOT_REWIND = "cannot_rewind"
"""The code of a rewind's failure that no further attempt can cure."""
REWIND_NOT_BEGUN = "rewind_not_begun"
"""The code of a rewind's failure that came before pg_rewind changed any file."""
UNCLEAN_SHUTDOWN = "unclean_shutdown"
"""The code of a rewind's failure that a start and a clean shutdown cure."""


def not_possible(why: Reason) -> Reason:
    """The reason for refusing a request because of the member's state, which `why` describes."""
    return Reason("wrong_state", f"not possible in this state: {why}")


def no_room(text: str) -> Reason:
    """The reason for giving up a clone that does not fit on a disk."""
    return Reason("no_room", text)
