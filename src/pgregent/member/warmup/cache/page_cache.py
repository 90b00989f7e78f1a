"""Asks the kernel which blocks of a file it has cached. A set of blocks is an integer's bits."""

import ctypes
import mmap
import os
from collections.abc import Generator, Sequence
from contextlib import contextmanager
from pathlib import Path

BLOCK = max(8192, mmap.PAGESIZE)

_libc = ctypes.CDLL(None, use_errno=True)
_libc.mmap.restype = ctypes.c_ssize_t
_libc.mmap.argtypes = (ctypes.c_void_p, ctypes.c_size_t, *[ctypes.c_int] * 3, ctypes.c_long)
_libc.mincore.argtypes = (ctypes.c_void_p, ctypes.c_size_t, ctypes.c_char_p)
_libc.munmap.argtypes = (ctypes.c_void_p, ctypes.c_size_t)
_LOWEST_BIT_AS_DIGIT = b"01" * 128


@contextmanager
def opened(path: Path | str) -> Generator[int]:
    """Yield a descriptor that reads nothing ahead. Raises OSError."""
    descriptor = os.open(path, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK)
    try:
        os.posix_fadvise(descriptor, 0, 0, os.POSIX_FADV_RANDOM)
        yield descriptor
    finally:
        os.close(descriptor)


def cached_blocks(descriptor: int, count: int) -> int:
    """Return which of the first `count` blocks are cached. The mapping is never touched, so this
    reads nothing, and the file may be truncated meanwhile. Raises OSError."""
    if not (size := count * BLOCK):
        return 0
    pages = ctypes.create_string_buffer(size // mmap.PAGESIZE)
    address = _libc.mmap(None, size, mmap.PROT_READ, mmap.MAP_PRIVATE, descriptor, 0)
    try:
        if address == -1 or _libc.mincore(address, size, pages):
            raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
    finally:
        if address != -1:
            _libc.munmap(address, size)
    return int(pages.raw[:: -BLOCK // mmap.PAGESIZE].translate(_LOWEST_BIT_AS_DIGIT), 2)


def read(descriptor: int, requests: Sequence[tuple[int, int]], *, activates: bool) -> None:
    """Bring each offset and size into the cache. Pages that this `activates` replace those of the
    past, and outlast those that only pass through the cache. Raises OSError."""
    for offset, size in requests:
        os.posix_fadvise(descriptor, offset, size, os.POSIX_FADV_WILLNEED)
    for _ in range(2 if activates else 1):
        for offset, size in requests:
            os.pread(descriptor, size, offset)


class FileSystems:
    """Finds the file systems whose reads bypass the page cache, as those of ZFS do."""

    def __init__(self) -> None:
        self._is_visible: dict[int, bool] = {}
        self.note = ""

    def visible_blocks(self, descriptor: int, name: str) -> int:
        """Return the file's size in blocks; 0 if its cache is hidden. Raises OSError."""
        status = os.fstat(descriptor)
        is_untested = status.st_dev not in self._is_visible
        if is_untested and status.st_blocks and len(os.pread(descriptor, BLOCK, 0)) == BLOCK:
            self._is_visible[status.st_dev] = bool(cached_blocks(descriptor, 1))
            if not self._is_visible[status.st_dev]:
                self.note = f"the file system of {name} hides its cache, as ZFS does"
        return status.st_size // BLOCK if self._is_visible.get(status.st_dev) else 0
