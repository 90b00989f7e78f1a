"""The closed set of errors. Anything else that escapes is a defect."""

from pgregent.core.reasons import code_of


class Bug(Exception):
    """An invariant of pgregent itself does not hold."""


class Refused(Exception):
    """What was asked cannot be done; the message says what was found, expected, and what to do.

    `code` names the cause for programs and tests, as in `not_primary`. It is an interface, and the
    message is not. It is empty for input that the message names, and for another program's error.
    """

    def __init__(self, message: str, code: str = "") -> None:
        super().__init__(message)
        self.code = code or code_of(message)


class Unavailable(Exception):
    """`port` ("dcs", "postgres", "peer", …) failed or did not answer; `reason` says why.
    `code` is that of a failed operation, as in `Refused`."""

    def __init__(self, port: str, reason: str, code: str = "") -> None:
        super().__init__(f"{port}: {reason}")
        self.port = port
        self.reason = reason
        self.code = code
