"""Interprets the messages of agents of older releases, whose replies lack a field or a code.

No other module may parse an agent's wording. Each function uses the field if it is present, and
gives the harmless answer for an unknown message. Do not add a message of the current release here:
give it a code.
"""

import re

from pgregent.core.reasons import Reason
from pgregent.messages.status import LossStatus, Status

_LOSS_CODES = {
    r"\S+ cannot be promoted: ": "not_eligible",
    r"\S+ has more WAL: ": "better_candidate",
    r"\S+ has not found the end of its WAL yet: ": "wrong_state",
    r"the cluster's state has changed in the meantime \(": "state_changed",
    r"the list of unreachable members has changed \(": "state_changed",
}


def _loss_code(text: str) -> str:
    return next((code for start, code in _LOSS_CODES.items() if re.match(start, text)), "")


def loss_refusal_code(loss: LossStatus) -> str:
    return loss.get("refusal_code", _loss_code(loss["refusal"]))


def loss_failure_code(loss: LossStatus) -> str:
    return loss.get("given_up_code", _loss_code(loss.get("given_up", "")))


def is_loss_needed(loss: LossStatus, state_message: str) -> bool:
    return loss.get("is_needed", "`pgregent failover --accept-loss`" in state_message)


def archive_failure(text: str, *, code: str | None) -> Reason:
    """Why an agent has not archived its newest WAL; empty if it has."""
    if code is None:
        code = "archiving_off" if text == "archive_mode is off" else ""
    return Reason(code, text)


def is_forecast(succession: str) -> bool:
    """Whether this field of the status says who would take over, rather than why nobody can."""
    return succession.startswith("if ")


def has_candidate(status: Status) -> bool:
    """Whether a standby would take over from the primary."""
    return bool(status.get("candidates", is_forecast(status["succession"])))
