"""Helpers that test_patroni_keys_reader.py shares with other tests."""

from pgregent.common.ports.dcs import Versioned

BASE = "/service/demo"


def entries(**keys: str) -> dict[str, Versioned]:
    return {
        f"{BASE}/{key.replace('__', '/')}": Versioned(value.encode(), 1)
        for key, value in keys.items()
    }
