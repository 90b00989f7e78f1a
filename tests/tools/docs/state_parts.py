"""Checks that each core module's docstring ends with the parts of `State` that it changes.

`why` and `out` are not listed, since every planner sets them.
"""

import ast
import re
from collections.abc import Iterator
from pathlib import Path

from pgregent.core import state

CORE = Path(state.__file__).parents[1]
MODULES = sorted({*CORE.rglob("*.py")} - {*CORE.glob("state/*.py")})
PART_OF_CLASS = {
    **{
        node.name: part
        for file, part in (
            ("roles", "role"),
            ("peer", "peers"),
            ("server", "server"),
            ("dcs", "dcs"),
            ("operations", "operations"),
        )
        for node in ast.parse((CORE / f"state/{file}.py").read_text()).body
        if isinstance(node, ast.ClassDef)
    },
    "Script": "scripts",
    "Retry": "retries",
    "ReplayLag": "replay_lag",
}
STATE_METHODS = {
    "allow_start": {"durable"},
    "update_role": {"role"},
    "forget_data": {"role", "rejoining"},
}
MUTATORS = {"append", "clear", "pop", "popleft", "setdefault", "update", "stop_requesting_failover"}


def part_of(node: ast.expr, aliases: dict[str, str]) -> str:
    """The part of the state that an expression refers into; empty if none."""
    match node:
        case ast.Attribute(ast.Name("state"), name):
            return "peers" if name == "peer" else name
        case ast.Name(name):
            return aliases.get(name, "")
        case ast.Attribute(inner) | ast.Subscript(inner) | ast.Call(ast.Attribute() as inner):
            return part_of(inner, aliases)
        case _:
            return ""


def bindings(target: ast.expr, value: ast.expr) -> Iterator[tuple[str, ast.expr]]:
    if isinstance(target, ast.Name):
        yield target.id, value
    elif isinstance(target, ast.Tuple):
        values = value.elts if isinstance(value, ast.Tuple) else [value] * len(target.elts)
        for pair in zip(target.elts, values, strict=True):
            yield from bindings(*pair)


def aliases_in(function: ast.FunctionDef) -> dict[str, str]:
    """The parameters and variables that refer into the state."""
    found = {
        parameter.arg: PART_OF_CLASS.get(ast.unparse(parameter.annotation).split()[0], "")
        for parameter in function.args.args
        if parameter.annotation is not None
    }
    for node in ast.walk(function):
        match node:
            case ast.Assign([target, *_], value) | ast.NamedExpr(target, value):
                pairs = bindings(target, value)
            case ast.For(target, value):
                pairs = bindings(target, value)
            case _:
                continue
        for name, bound in pairs:
            found[name] = found.get(name) or part_of(bound, found)
    return found


def changed_by(function: ast.FunctionDef) -> Iterator[str]:
    aliases = aliases_in(function)
    for node in ast.walk(function):
        match node:
            case ast.Attribute(ctx=ast.Store()) | ast.Subscript(ctx=ast.Store() | ast.Del()):
                yield part_of(node, aliases)
            case ast.Call(ast.Attribute(ast.Name("state"), method)):
                yield from STATE_METHODS.get(method, ())
            case ast.Call(ast.Attribute(inner, method)) if method in MUTATORS:
                yield part_of(inner, aliases)


def changed_parts(module: ast.Module) -> list[str]:
    functions = (node for node in module.body if isinstance(node, ast.FunctionDef))
    return sorted({part for one in functions for part in changed_by(one)} - {"", "why", "out"})


def mistakes() -> Iterator[str]:
    for file in MODULES:
        module = ast.parse(file.read_text())
        named = re.search(r"^Changes: ([^.]*)\.$", ast.get_docstring(module) or "", re.MULTILINE)
        if (re.split(r",\s", named[1]) if named else []) != (parts := changed_parts(module)):
            right = f'end with "Changes: {", ".join(parts)}."' if parts else 'lack "Changes:"'
            yield f"{file}: the module's docstring must {right}"
