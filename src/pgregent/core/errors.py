"""The closed set of errors. Anything else that escapes is a defect."""

from pgregent.core.reasons import code_of


class Bug(Exception):
    """An invariant of pgregent itself does not hold."""


class Refused(Exception):
    """What was asked cannot be done; the message says what was found, expected, and what to do.

    `code` names the cause for programs and tests, as in `not_primary`. Codes are stable, whereas
    messages may change. The code is empty for invalid input, and for another program's error.
    """

    def __init__(self, message: str, code: str = "") -> None:
        super().__init__(message)
        self.code = code or code_of(message)


class Unavailable(Exception):
    """An outside system failed or did not answer. `port` names it ("dcs", "postgres", "peer", …),
    `reason` says why, and `code`, if set, is a stable name of the cause for programs."""

    def __init__(self, port: str, reason: str, code: str = "") -> None:
        super().__init__(f"{port}: {reason}")
        self.port = port
        self.reason = reason
        self.code = code
