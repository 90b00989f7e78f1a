"""Lets a test's program import the modules of release 0.7 or earlier by today's names.

`releases.py` copies this file into such a release's source as `sitecustomize.py`, which Python
imports at its start. The release's own code uses none of these names.
"""

import importlib
import sys
from importlib.machinery import ModuleSpec
from types import ModuleType

_EARLIER = {
    "pgregent.member.server.local_server": "pgregent.postgres.server",
    "pgregent.member.server": "pgregent.postgres",
    "pgregent.postgres.programs": "pgregent.postgres.process",
    "pgregent.operations.client.cluster_dir": "pgregent.up.cluster_dir",
    "pgregent.setup.adoption": "pgregent.migration",
    "pgregent.setup.conversion": "pgregent.migration.conversion",
    "pgregent.entry.gate": "pgregent.gate",
    "pgregent.entry.watchers": "pgregent.watchers",
    **{f"pgregent.{group}": "pgregent" for group in ("common", "member", "operations", "setup")},
}


def _earlier_name(name: str) -> str | None:
    for today, earlier in _EARLIER.items():
        if f"{name}.".startswith(f"{today}."):
            return earlier + name.removeprefix(today)
    return None


class _Aliases:
    def find_spec(self, name: str, *_: object) -> ModuleSpec | None:
        return ModuleSpec(name, self) if _earlier_name(name) else None

    def create_module(self, spec: ModuleSpec) -> None:
        return None

    def exec_module(self, module: ModuleType) -> None:
        sys.modules[module.__name__] = importlib.import_module(_earlier_name(module.__name__))


sys.meta_path.insert(0, _Aliases())
