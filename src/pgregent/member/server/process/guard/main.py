"""Reads the guard's command line, and prepares its process.

    python -I -S run_guard.py --state-dir DIR --data-dir DATA [--user NAME] [--lock-fd N]

The exit code is 0 after the guard has quit, 2 for bad usage, and 3 if another guard holds
DIR/guard.lock.
"""

import fcntl
import os
import socket
import sys
lazy from typing import NoReturn

from .launch import Account
from .loop import Loop
from .system import libc, prctl

_PR_SET_CHILD_SUBREAPER = 36
"""The option of prctl(2) that makes a process the parent of its orphaned descendants."""
_MCL_CURRENT = 1
"""The flag of mlockall(2) that locks the pages which are mapped."""
_MCL_FUTURE = 2
"""The flag of mlockall(2) that locks the pages which are mapped later."""
_MCL_ONFAULT = 4
"""The flag of mlockall(2) that locks a page only once it is used."""


def main(argv: list[str]) -> None:
    """Become the only guard of the state directory, and run until it quits."""
    options = dict(zip(argv[::2], argv[1::2], strict=False))
    known = {"--state-dir", "--data-dir", "--user", "--lock-fd"}
    if len(argv) % 2 or set(options) - known or not {"--state-dir", "--data-dir"} <= set(options):
        _usage(" ".join(argv) or "no arguments")
    data_dir = os.path.abspath(options["--data-dir"])
    try:
        account = Account(options["--user"]) if "--user" in options else None
    except KeyError:
        _usage(f"no user {options['--user']!r}")
    if account is not None and os.geteuid() not in (0, account.uid):
        _usage(f"--user {options['--user']} without being root")
    os.chdir(options["--state-dir"])  # A socket's path can have only 107 bytes.
    os.umask(0o077)
    if os.getpid() != os.getsid(0):
        os.setsid()
    _take_lock(int(options["--lock-fd"]) if "--lock-fd" in options else None)
    prctl(_PR_SET_CHILD_SUBREAPER, 1)
    # Memory pressure must not evict the code that keeps the deadline. If locking memory is not
    # allowed, the guard runs without it.
    libc.mlockall(_MCL_CURRENT | _MCL_FUTURE | _MCL_ONFAULT)
    listener = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
    listener.setblocking(False)
    if os.path.lexists("guard.sock"):
        os.unlink("guard.sock")
    listener.bind("guard.sock")
    os.chmod("guard.sock", 0o600)
    listener.listen(16)
    Loop(data_dir, account, listener).run()


def _take_lock(inherited: int | None) -> None:
    """Hold guard.lock until the process ends; the descriptor is never closed."""
    lock = inherited
    if lock is None:
        flags = os.O_RDWR | os.O_CREAT | os.O_NOFOLLOW | os.O_CLOEXEC
        lock = os.open("guard.lock", flags, 0o600)
    os.set_inheritable(lock, False)
    if not os.path.samestat(os.fstat(lock), os.stat("guard.lock")):
        sys.exit(2)
    try:
        fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        holder = os.pread(lock, 20, 0).decode(errors="replace").strip()
        where = f"{os.getcwd()}/guard.lock"
        print(f"guard: another guard (pid {holder}) holds {where}", file=sys.stderr)
        sys.exit(3)
    os.ftruncate(lock, 0)
    os.pwrite(lock, f"{os.getpid()}\n".encode(), 0)


def _usage(found: str) -> NoReturn:
    """Exit because of a wrong command line."""
    expected = "run_guard.py --state-dir DIR --data-dir DATA [--user NAME] [--lock-fd N]"
    print(f"guard: found {found}, expected {expected}", file=sys.stderr)
    sys.exit(2)
