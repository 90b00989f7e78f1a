"""Checks that no checker imports a function of the product, whose bug could then excuse itself.

Data types and constants are allowed. So are the functions below, which judge nothing.
"""

import ast
import inspect
from collections.abc import Iterator
from importlib import import_module
from pathlib import Path

FOLDERS = ("rigs/sim", "rigs/cluster/checkers", "rigs/cluster/workloads", "rigs/chaos", "scenario")
RUN_THE_PRODUCT = {
    "rigs/chaos/hooked_agent.py",
    "rigs/sim/agent.py",
    "rigs/sim/injected_bug.py",
    "rigs/sim/operators.py",
    "rigs/sim/port.py",
    "rigs/sim/sick_port.py",
    "rigs/sim/storage.py",
    "rigs/sim/why.py",
}
"""These files stand in for an agent, its adapters or a command."""
ALLOWED = {
    # These set a cluster up, inject faults and fetch statuses.
    "pgregent.common.adapters.faults",
    "pgregent.postgres.programs.installation",
    "pgregent.postgres.connections.sql.hang_up",
    "pgregent.common.client.statuses.fetch_statuses",
    "pgregent.member.config.timers.timing_settings",
    "pgregent.operations.drill.writers.create_table",
    "pgregent.operations.client.cluster_dir",
}
ALLOWED_IN = {
    "rigs/sim/cluster.py": {"pgregent.core.routing.routes"},  # It simulates the entry point.
    "rigs/sim/sickness.py": {"pgregent.core.timing.short_lease_seconds"},  # It sizes a stall.
}


def imported_code(source: str) -> Iterator[str]:
    """Yield the full name of each function and module of the product that `source` imports."""
    for node in ast.walk(ast.parse(source)):
        if isinstance(node, ast.Import):
            yield from (alias.name for alias in node.names if _is_product(alias.name))
        elif isinstance(node, ast.ImportFrom) and node.module and _is_product(node.module):
            module = import_module(node.module)
            for alias in node.names:
                # A submodule is no attribute of its package until it has been imported.
                found = getattr(module, alias.name, module)
                if inspect.ismodule(found) or inspect.isroutine(found):
                    yield f"{node.module}.{alias.name}"


def _is_product(module: str) -> bool:
    return module.partition(".")[0] == "pgregent"


def mistakes(root: Path) -> Iterator[str]:
    tests = root / "tests"
    for path in sorted(path for folder in FOLDERS for path in (tests / folder).rglob("*.py")):
        file = path.relative_to(tests).as_posix()
        if file in RUN_THE_PRODUCT:
            continue
        allowed = ALLOWED | ALLOWED_IN.get(file, set[str]())
        for name in imported_code(path.read_text(encoding="utf-8")):
            if allowed.isdisjoint({name, name.rpartition(".")[0]}):
                yield f"tests/{file} imports {name}: a checker must decide from its own records"
