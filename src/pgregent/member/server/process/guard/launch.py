"""Turns a forked child of the guard into the postmaster, under PostgreSQL's user."""

import os
import pwd
import signal
lazy from typing import Any, NoReturn

from .protocol import field_environment, field_text, field_texts
from .system import libc, prctl

_PR_SET_PDEATHSIG = 1
"""The option of prctl(2) that names the signal which a process gets when its parent dies."""


class Account:
    """The operating system's user that PostgreSQL runs as."""

    def __init__(self, name: str) -> None:
        entry = pwd.getpwnam(name)
        self.uid = entry.pw_uid
        self.gid = entry.pw_gid
        self.groups = os.getgrouplist(name, entry.pw_gid)

    def switch_user(self) -> None:
        """Give this process the user and its groups permanently."""
        if os.geteuid() != self.uid:
            os.setgroups(self.groups)
            os.setgid(self.gid)
            os.setuid(self.uid)

    def inspect_as_user(self) -> None:
        """Let the calling thread read all that /proc shows of this user's processes. In a
        container, root usually lacks the capability for that."""
        libc.setfsgid(self.gid)
        libc.setfsuid(self.uid)


class Launch:
    """The fields of the `start` command."""

    def __init__(self, message: dict[str, Any]) -> None:
        self.argv = field_texts(message, "argv")
        self.env = field_environment(message)
        self.cwd = field_text(message, "cwd")
        self.log_file = field_text(message, "log_file")


def exec_postmaster(
    launch: Launch, account: Account | None, guard_pid: int, error_pipe: int
) -> NoReturn:
    """Replace the forked child with the postmaster, or write to the pipe why that failed."""
    step = "signals"
    try:
        signal.set_wakeup_fd(-1)
        for number in signal.valid_signals() - {signal.SIGKILL, signal.SIGSTOP}:
            signal.signal(number, signal.SIG_DFL)
        signal.pthread_sigmask(signal.SIG_SETMASK, ())
        os.setsid()
        step = "user"
        if account is not None:
            account.switch_user()
        step = "parent"
        # If the guard dies, nothing enforces the deadline: the kernel then orders an immediate
        # shutdown. SIGKILL would leave busy sessions to commit later. A change of the user would
        # clear this setting, so it comes after that.
        prctl(_PR_SET_PDEATHSIG, signal.SIGQUIT)
        if os.getppid() != guard_pid:
            os._exit(127)
        step = f"cwd {launch.cwd}"
        os.chdir(launch.cwd)
        step = f"log_file {launch.log_file}"
        # Opened as PostgreSQL's user: that user may own the folder and plant a link there.
        log = os.open(launch.log_file, os.O_WRONLY | os.O_APPEND | os.O_CREAT, 0o600)
        os.dup2(os.open(os.devnull, os.O_RDONLY), 0)
        os.dup2(log, 1)
        os.dup2(log, 2)
        step = f"argv {launch.argv[0]}"
        os.execve(launch.argv[0], launch.argv, launch.env)
    except BaseException as error:
        os.write(error_pipe, f"{step}: {error}".encode(errors="replace")[:4096])
    finally:
        os._exit(127)
