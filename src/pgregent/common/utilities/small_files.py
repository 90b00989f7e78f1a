"""Reads the small files that every observation of the server needs."""

import os

MAX_BYTES = 16_384


def read_small_file(path: str) -> bytes:
    """Return up to MAX_BYTES, with a third of the system calls of pathlib. Raises OSError."""
    descriptor = os.open(path, os.O_RDONLY)
    try:
        return os.read(descriptor, MAX_BYTES)
    finally:
        os.close(descriptor)
