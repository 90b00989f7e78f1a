"""Lists the small bugs that can be planted in a file of the source.

Messages, log calls, annotations and decorators are left alone, because a change there is mostly a
change of wording, or has no effect.
"""

import ast
import copy
from collections.abc import Iterator
from dataclasses import dataclass
from itertools import accumulate

_OTHER_COMPARISON: dict[type[ast.cmpop], type[ast.cmpop]] = {
    ast.Lt: ast.LtE,
    ast.LtE: ast.Lt,
    ast.Gt: ast.GtE,
    ast.GtE: ast.Gt,
    ast.Eq: ast.NotEq,
    ast.NotEq: ast.Eq,
    ast.In: ast.NotIn,
    ast.NotIn: ast.In,
    ast.Is: ast.IsNot,
    ast.IsNot: ast.Is,
}
_OTHER_FUNCTION = {"min": "max", "max": "min", "any": "all", "all": "any"}
_OTHER_END = {"0": "-1", "-1": "0"}
_LOGGERS = frozenset({"log", "_log", "logger", "_logger"})
_IGNORED_FIELDS = frozenset({"annotation", "returns", "decorator_list"})
FUNCTIONS = (ast.FunctionDef, ast.AsyncFunctionDef)


@dataclass(frozen=True, slots=True, kw_only=True)
class Bug:
    file: str
    """The path below src/pgregent."""
    line: int
    statement: int | None
    """The first line of the statement that has the bug, or None outside of functions."""
    start: int
    end: int
    """`new` takes the place of the file's bytes from `start` to `end`."""
    old: str
    new: str

    def applied_to(self, source: bytes) -> bytes:
        return source[: self.start] + self.new.encode() + source[self.end :]


def bugs_in(file: str, source: bytes) -> Iterator[Bug]:
    line_starts = [0, *accumulate(map(len, source.splitlines(keepends=True)))]
    for node, statement in _nodes(ast.parse(source), None, in_function=False):
        for changed, new in _changes(node):
            assert changed.end_lineno and changed.end_col_offset is not None
            yield Bug(
                file=file,
                line=changed.lineno,
                statement=statement,
                start=line_starts[changed.lineno - 1] + changed.col_offset,
                end=line_starts[changed.end_lineno - 1] + changed.end_col_offset,
                old=ast.unparse(changed),
                new=f"({new})" if isinstance(changed, ast.expr) else new,
            )


def _nodes(
    node: ast.AST, statement: int | None, *, in_function: bool
) -> Iterator[tuple[ast.AST, int | None]]:
    """Yield each node that may be changed, with the first line of its statement."""
    if isinstance(node, ast.JoinedStr | ast.Assert) or _is_logging(node):
        return
    if in_function and isinstance(node, ast.stmt):
        statement = node.lineno
    yield node, statement
    if isinstance(node, ast.Raise):
        return
    ignored = [value for field, value in ast.iter_fields(node) if field in _IGNORED_FIELDS]
    for child in ast.iter_child_nodes(node):
        if not any(child is one or (isinstance(one, list) and child in one) for one in ignored):
            inside = in_function or isinstance(node, FUNCTIONS)
            yield from _nodes(child, statement, in_function=inside)


def _is_logging(node: ast.AST) -> bool:
    match node:
        case ast.Expr(ast.Call(ast.Attribute(ast.Name(name)))):
            return name in _LOGGERS
    return False


def _changes(node: ast.AST) -> Iterator[tuple[ast.expr | ast.stmt, str]]:
    """Yield a node to replace, which is this one or its condition, and the new text."""
    match node:
        case ast.If(test) | ast.IfExp(test):
            yield test, "False"
            yield test, "True"
        case ast.comprehension(ifs=conditions):
            yield from ((condition, "True") for condition in conditions)
        case ast.Expr(ast.Call() | ast.Await()) | ast.Raise():
            yield node, "pass"
        case ast.Continue():
            yield node, "break"
        case ast.Break():
            yield node, "continue"
        case ast.expr():
            yield from ((node, ast.unparse(other)) for other in _other_expressions(node))


def _other_expressions(node: ast.expr) -> Iterator[ast.expr]:
    match node:
        case ast.BoolOp(operator, values):
            yield ast.BoolOp(ast.Or() if isinstance(operator, ast.And) else ast.And(), values)
            for dropped in values:
                yield ast.BoolOp(operator, [value for value in values if value is not dropped])
        case ast.Compare(_, operators):
            for place, operator in enumerate(operators):
                changed = copy.deepcopy(node)
                changed.ops[place] = _OTHER_COMPARISON[type(operator)]()
                yield changed
        case ast.UnaryOp(ast.Not(), operand):
            yield operand
        case ast.Constant(bool(value)):
            yield ast.Constant(not value)
        case ast.BinOp(left, ast.Sub(), right):
            yield ast.BinOp(left, ast.Add(), right)
        case ast.BinOp(left, ast.Add(), right) if not any(map(_is_text, (left, right))):
            yield ast.BinOp(left, ast.Sub(), right)
        case ast.Call(ast.Name(name), arguments, keywords) if name in _OTHER_FUNCTION:
            yield ast.Call(ast.Name(_OTHER_FUNCTION[name]), arguments, keywords)
        case ast.Subscript(value, index) if ast.unparse(index) in _OTHER_END:
            yield ast.Subscript(value, ast.Constant(int(_OTHER_END[ast.unparse(index)])))


def _is_text(node: ast.expr) -> bool:
    is_string = isinstance(node, ast.Constant) and isinstance(node.value, str | bytes)
    return is_string or isinstance(node, ast.JoinedStr)
