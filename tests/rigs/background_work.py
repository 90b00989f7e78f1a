"""Lets tests see what a runner reports about its work."""

from dataclasses import replace

from pgregent.common.periodic.runner import Runner
from pgregent.common.periodic.status import WorkStatus


def report_at_once(runner: Runner) -> None:
    """Make the first failure of the present work a finding."""
    for work in runner.work:
        work.plan = replace(work.plan, report_after=0.0)


def findings(runner: Runner) -> str:
    return "\n".join(problem.text for problem in runner.problems)


def status_of(runner: Runner, name: str) -> WorkStatus:
    (found,) = (one for one in runner.statuses if name in one.name)
    return found
