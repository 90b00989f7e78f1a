"""Builds the pytest parameters for tests that run on each DCS."""

from collections.abc import Iterable
from typing import Any

import pytest

_NEEDS = {
    "consul": ("micromamba",),
    "etcd": ("etcd",),
    "etcd3": ("etcd",),
    "kubernetes": ("micromamba", "etcd", "openssl"),
    "zookeeper": ("zookeeper",),
}


def each_store(names: Iterable[str]) -> list[Any]:
    """Return the names as parameters; those of real servers are marked with their need."""
    return [
        pytest.param(name, marks=[pytest.mark.needs(*_NEEDS[name])] if name in _NEEDS else [])
        for name in names
    ]
