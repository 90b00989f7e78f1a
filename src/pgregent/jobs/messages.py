"""The answers to the requests that start or poll a job."""

from dataclasses import dataclass
from typing import Generic, Protocol, TypeVar

from pgregent.messages.json_format import omitted_if_none

T_co = TypeVar("T_co", covariant=True)


@dataclass(frozen=True, kw_only=True)
class JobState(Generic[T_co]):
    """A running job has a `step`, which may be empty. A job that has succeeded has a `result`."""

    step: str | None = omitted_if_none()
    result: T_co | None = omitted_if_none()


class JobAnswer(Protocol[T_co]):
    """A `JobState`, or an answer whose JSON has other names for the same fields."""

    @property
    def step(self) -> str | None: ...

    @property
    def result(self) -> T_co | None: ...


@dataclass(frozen=True)
class Done:
    """The result of a job that has nothing to report."""
