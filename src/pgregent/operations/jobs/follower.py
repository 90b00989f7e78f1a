"""Starts jobs on agents for a command, shows their steps, and waits for their results."""

import time
from collections.abc import Callable, Generator, Iterable, Mapping
from contextlib import contextmanager
from dataclasses import dataclass

from pgregent.common.client.replies import NoAnswer
from pgregent.common.messages.request import Request
from pgregent.common.ports.time_limits import time_limit
from pgregent.core.errors import Refused, Unavailable
from pgregent.operations.client.output import warn
from pgregent.operations.client.target import Target
from pgregent.operations.jobs.messages import JobAnswer

_AGAIN_S = 0.5


@dataclass(frozen=True, slots=True, kw_only=True)
class Follower:
    """Its methods raise Refused and Unavailable if a request or a job fails."""

    target: Target
    show: Callable[[str, str], None]
    """Is called with a member's name and the step of its job, after each poll."""
    answer_s: float = 30.0
    """Seconds to wait for each answer."""
    repeat_s: float = 0.0
    """Seconds for which a request without an answer is repeated."""

    def ask[T](self, name: str, request: Request[T]) -> T:
        """Return the answer of the member's agent to a single request."""
        deadline = time.monotonic() + time_limit(self.repeat_s)
        while True:
            try:
                return self.target.ask(name, request, self.answer_s)
            except NoAnswer as error:
                if time.monotonic() >= deadline:
                    raise
                self.show(name, f"{error.reason}; asking again")
                time.sleep(_AGAIN_S)

    def run[T](self, name: str, request: Request[JobAnswer[T]]) -> T:
        """Run a job on this member, and return its result."""
        return self.run_all({name: request})[name]

    def run_all[T](self, requests: Mapping[str, Request[JobAnswer[T]]]) -> dict[str, T]:
        """Run a job on each of these members at the same time. Return the results, sorted by the
        members' names."""
        results: dict[str, T] = {}
        while waiting := sorted(requests.keys() - results.keys()):
            for name in waiting:
                answer = self.ask(name, requests[name])
                if answer.result is not None:
                    results[name] = answer.result
                elif answer.step is None:
                    raise Unavailable(f"agent {name}", "the answer has neither a step nor a result")
                elif answer.step:
                    self.show(name, answer.step)
        return {name: results[name] for name in sorted(results)}

    @contextmanager
    def on_interrupt(self, names: Iterable[str], cancel: Request[object]) -> Generator[None]:
        """If Ctrl-C interrupts the block, send `cancel` to these members before it takes effect."""
        try:
            yield
        except KeyboardInterrupt:
            for name in names:
                try:
                    self.target.ask(name, cancel, self.answer_s)
                except Refused:
                    pass  # The job has ended.
                except Unavailable as error:
                    warn(f"\nwarning: the work on {name} may go on: {error}")
            raise
