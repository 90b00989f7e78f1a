"""Checks that no import can block the event loop of an agent, a gate or a watcher.

A lazy import reads files wherever its name is first used. So in these programs, and in what their
threads import, it may only name a type, or a module that the program has loaded at its start. The
exception is a name in a call of `routes_on_demand`, which has imported that module in a thread.
"""

import ast
from collections.abc import Iterator
from functools import cache
from pathlib import Path

PROGRAMS = (
    "pgregent.daemon.main",
    "pgregent.entry.pgbouncer_resumer",
    "pgregent.entry.gate.main",
    "pgregent.setup.kubernetes.gate",
    "pgregent.member.server.process.guard.main",
    "pgregent.entry.watchers.haproxy",
    "pgregent.entry.watchers.pgbouncer",
)
NOT_ON_THE_LOOP = {
    # An agent loads these before its loop begins.
    "pgregent.common.adapters.dcs.zookeeper.sasl": ("puresasl.",),
    "pgregent.member.agent.open_dcs": ("pgregent.common.adapters.dcs.",),
    "pgregent.daemon.main": ("pgregent.setup.conversion.waiting",),
    # Only commands look for a cluster by its file.
    "pgregent.operations.client.target": ("pgregent.member.config.client",),
}
"""For a module, the beginnings of the names that it may import lazily all the same."""

type Import = ast.Import | ast.ImportFrom


class Source:
    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self._file = cache(self._find)
        self.tree = cache(self._parse)

    def _find(self, module: str) -> Path | None:
        path = self._folder.joinpath(*module.split("."))
        return next(
            (f for f in (path.with_suffix(".py"), path / "__init__.py") if f.exists()), None
        )

    def _parse(self, module: str) -> ast.Module:
        file = self._file(module)
        tree = ast.parse(file.read_text() if file else "")
        for statement in _imports(tree):
            if isinstance(statement, ast.ImportFrom) and statement.level:  # The guard has these.
                statement.module = f"{module.rsplit('.', statement.level)[0]}.{statement.module}"
        return tree

    def target(self, statement: Import, alias: ast.alias) -> str:
        """Return the module that has to be loaded for an imported name."""
        if isinstance(statement, ast.Import):
            return alias.name
        inner = f"{statement.module}.{alias.name}"
        return inner if self._file(inner) else str(statement.module)

    def loaded_by(self, program: str, *, with_functions: bool) -> set[str]:
        found: set[str] = set()
        due = [program]
        while due:
            if (module := due.pop()) in found or not module:
                continue
            found.add(module)
            due.append(module.rpartition(".")[0])
            tree = self.tree(module)
            for statement in _imports(tree) if with_functions else filter(_is_import, tree.body):
                if not statement.is_lazy:
                    due += (self.target(statement, alias) for alias in statement.names)
            if with_functions:
                due += _loaded_on_demand(tree)
        return found


def _module_on_demand(node: ast.AST) -> str:
    """Return the module that this call of `routes_on_demand` imports; empty for any other node."""
    match node:
        case ast.Call(ast.Name("routes_on_demand"), [ast.Constant(str(module)), ast.Lambda(), *_]):
            return module
        case _:
            return ""


@cache
def _loaded_on_demand(tree: ast.AST) -> list[str]:
    if not any(statement.is_lazy for statement in _imports(tree)):
        return []
    return [*filter(None, map(_module_on_demand, ast.walk(tree)))]


def _is_import(node: ast.AST) -> bool:
    return isinstance(node, ast.Import | ast.ImportFrom)


def _statements(node: ast.AST) -> Iterator[ast.AST]:
    """Like `ast.walk`, but much faster, because it leaves out the expressions."""
    for part in ("body", "orelse", "finalbody", "handlers", "cases"):
        for child in getattr(node, part, ()):
            yield child
            yield from _statements(child)


@cache
def _imports(tree: ast.AST) -> list[Import]:
    return [*filter(_is_import, _statements(tree))]


def _evaluated_names(node: ast.AST, target: str) -> Iterator[str]:
    """Yield the names that may be evaluated before the module `target` is loaded."""
    if isinstance(node, ast.Name):
        yield node.id
    if _module_on_demand(node) == target:
        return
    annotation = getattr(node, "annotation", None) or getattr(node, "returns", None)
    for child in ast.iter_child_nodes(node):
        if child is not annotation:
            yield from _evaluated_names(child, target)


def _lazy_targets(source: Source, module: str) -> Iterator[str]:
    tree = source.tree(module)
    for statement in _imports(tree):
        for alias in statement.names if statement.is_lazy else ():
            target = source.target(statement, alias)
            if (alias.asname or alias.name).partition(".")[0] in _evaluated_names(tree, target):
                yield target


@cache
def _unprepared_coroutines(tree: ast.AST) -> list[str]:
    return [
        node.name
        for node in _statements(tree)
        if isinstance(node, ast.AsyncFunctionDef)
        and _imports(node)
        and "to_thread(importlib.import_module" not in ast.unparse(node)
    ]


def mistakes(root: Path, programs: tuple[str, ...] = PROGRAMS) -> Iterator[str]:
    source = Source(root / "src")
    for program in programs:
        if not source.tree(program).body:
            yield f"{__file__}: there is no module {program}"
        at_start = source.loaded_by(program, with_functions=False)
        for module in sorted(source.loaded_by(program, with_functions=True)):
            for target in sorted(set(_lazy_targets(source, module)) - at_start):
                if not target.startswith(NOT_ON_THE_LOOP.get(module, ())):
                    yield f"{module}: the lazy import of {target} can block the loop of {program}"
            for name in _unprepared_coroutines(source.tree(module)):
                yield f"{module}: {name} imports on the loop: call import_module in a thread first"
