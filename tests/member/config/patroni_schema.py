"""Prints, as JSON, the installed Patroni's version, its keys, and the variables that set them.

It is a program of its own, because importing Patroni changes the process's umask.
"""

import json
import os
from collections.abc import Iterator
from typing import Any

from patroni.config import Config
from patroni.version import __version__

from patroni import validator


def keys_of(schema: Any, around: tuple[str, ...] = ()) -> Iterator[tuple[str, ...]]:
    for key, inner in schema.items() if isinstance(schema, dict) else ():
        if isinstance(inner, validator.Case):
            yield from keys_of(inner._schema, around)
        else:
            name = key.name if isinstance(key, validator.Optional) else key
            yield (*around, name)
            yield from keys_of(inner, (*around, name))


def is_read(variable: str) -> bool:
    os.environ.clear()
    os.environ[variable] = "7"
    return any(Config._build_environment_configuration().values())


if __name__ == "__main__":
    keys = list(keys_of(validator.schema.validator))
    variables = filter(is_read, ("_".join(("patroni", *one)).upper() for one in keys))
    print(json.dumps({"version": __version__, "keys": keys, "variables": list(variables)}))
