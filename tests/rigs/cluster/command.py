"""Runs pgregent's commands as separate processes, as a user does."""

import os
from dataclasses import dataclass
from pathlib import Path

from tests.rigs import preloaded, timeouts
from tests.rigs.waiting import LIMIT_S

COMMAND = preloaded.PGREGENT
OBEYING_MODES = ("setpriv", "--bounding-set", "-dac_override") if os.geteuid() == 0 else ()
"""A command prefix that keeps even root from writing where a file's mode forbids it."""
_DROPPED = ("PG", "PGREGENT_", "PATRONI_")


@dataclass(frozen=True, slots=True)
class Finished:
    """The exit code and the output of a command."""

    code: int
    out: str
    err: str

    @property
    def message(self) -> str:
        return self.out + self.err


def clean_environment(**added: str) -> dict[str, str]:
    """Return the environment for a child process, without the inherited variables of PostgreSQL,
    Patroni and pgregent, which could point it at another cluster."""
    kept = {k: v for k, v in os.environ.items() if not k.startswith(_DROPPED)}
    return kept | {"LC_ALL": "C.UTF-8"} | timeouts.environment() | added


def run_command(
    *command: str, timeout: float = LIMIT_S, cwd: Path | None = None, typed: str = "", **added: str
) -> Finished:
    """Run a command to its end, with these further variables; the caller judges its exit code."""
    code, out, err = preloaded.run(
        command, clean_environment(**added), timeout, cwd, typed.encode()
    )
    return Finished(code, out.decode(), err.decode(errors="replace"))


def run_cli(
    *arguments: str, timeout: float = LIMIT_S, cwd: Path | None = None, typed: str = ""
) -> Finished:
    """Run `pgregent` with these arguments, and with `typed` as its standard input."""
    return run_command(*COMMAND, *arguments, timeout=timeout, cwd=cwd, typed=typed)
