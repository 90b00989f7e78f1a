"""The answers to the requests that start or poll a job."""

from dataclasses import dataclass
from typing import Protocol

from pgregent.common.messages.json_format import omitted_if_none


@dataclass(frozen=True, kw_only=True)
class JobState[T]:
    """A running job has a `step`, which may be empty. A job that has succeeded has a `result`."""

    step: str | None = omitted_if_none()
    result: T | None = omitted_if_none()


class JobAnswer[T](Protocol):
    """A `JobState`, or an answer whose JSON has other names for the same fields."""

    @property
    def step(self) -> str | None: ...

    @property
    def result(self) -> T | None: ...


@dataclass(frozen=True)
class Done:
    """The result of a job that has nothing to report."""
