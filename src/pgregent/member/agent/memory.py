"""Keeps an agent's process small."""

import ctypes
import gc

_M_ARENA_MAX = -8

_libc = ctypes.CDLL(None)


def share_one_heap() -> None:
    """Keep glibc from giving each thread a heap of its own. The GIL lets only one of them run."""
    if hasattr(_libc, "mallopt"):
        _libc.mallopt(_M_ARENA_MAX, 1)


def collect_garbage_early() -> None:
    """Collect as often as Python does by default, and never scan what the imports have created."""
    gc.freeze()
    gc.set_threshold(700)
    gc.enable()


def release_free_memory() -> None:
    """Return the heap's free pages to the kernel, if the C library can."""
    if hasattr(_libc, "malloc_trim"):
        _libc.malloc_trim(0)
