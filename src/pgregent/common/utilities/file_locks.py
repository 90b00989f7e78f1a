"""Takes file locks without waiting for them."""

import fcntl
from typing import IO, Any


def try_flock(file: int | IO[Any], *, shared: bool = False) -> bool:
    """Take the lock until the file is closed. Return False if another process holds it."""
    try:
        fcntl.flock(file, (fcntl.LOCK_SH if shared else fcntl.LOCK_EX) | fcntl.LOCK_NB)
    except BlockingIOError:
        return False
    return True
