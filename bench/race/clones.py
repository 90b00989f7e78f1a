"""Notices a clone in the same way for every competitor."""

import os
from collections.abc import Callable, Generator, Iterable
from contextlib import ExitStack, contextmanager
from pathlib import Path


@contextmanager
def watching(data_dirs: Iterable[Path]) -> Generator[Callable[[], bool]]:
    """Yield a function that tells whether one of these data directories has been replaced.

    PostgreSQL and pg_rewind overwrite pg_control, but a clone has a new file. The old one is held
    open, so that its inode cannot be used again.
    """
    with ExitStack() as stack:
        paths = (data_dir / "global" / "pg_control" for data_dir in data_dirs)
        held = {path: stack.enter_context(path.open("rb")).fileno() for path in paths}
        yield lambda: not all(os.path.samestat(os.fstat(n), p.stat()) for p, n in held.items())
