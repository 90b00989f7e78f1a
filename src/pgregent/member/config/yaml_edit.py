"""Changes keys in the text of a YAML file, and keeps its other lines with their comments.

ruamel.yaml was rejected: it rewrites the whole file, with one indentation, so an operator's
changes to a generated file could no longer be merged line by line.
"""

import math
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from typing import Any, cast

import yaml

from pgregent.core.errors import Refused

_EXTENDED = "pg_hba"
"""The one list that `overlay` extends instead of replacing it: members need its generated lines."""


def with_key(text: str, keys: Sequence[str], value: object) -> str:
    """Return the text with `value` at the path `keys`; None removes the key. Raises Refused if
    that would change other values too, as with an anchor."""
    return _rewritten(
        text, lambda old: _updated(old, keys, value), ".".join(keys), adds_first=False
    )


def overlay(text: str, values: Mapping[str, Any]) -> str:
    """Set `values` in a generated text. A section keeps the keys that `values` does not name. New
    keys come first, because operators edit the file's last line. Raises Refused as above."""
    if not values:
        return text
    plain = yaml.safe_load("".join(_dump(dict(values), 0)))
    return _rewritten(text, lambda old: _merged(old, plain), ", ".join(values), adds_first=True)


def _updated(section: object, keys: Sequence[str], value: object) -> Any:
    """Return a changed copy. A section that becomes empty is removed."""
    changed = dict(cast(dict[str, Any], section)) if isinstance(section, dict) else {}
    key, *deeper = keys
    changed[key] = _updated(changed.get(key), deeper, value) if deeper else value
    if changed[key] is None:
        del changed[key]
    return changed or None


def _merged(old: Any, new: Any, key: str = "") -> Any:
    if isinstance(old, dict) and isinstance(new, dict):
        section = cast(dict[str, Any], old)
        changes = cast(dict[str, Any], new).items()
        return section | {name: _merged(section.get(name), one, name) for name, one in changes}
    if key == _EXTENDED and isinstance(old, list) and isinstance(new, list):
        return cast(list[Any], old) + cast(list[Any], new)
    return new


def _rewritten(text: str, change: Callable[[Any], Any], what: str, *, adds_first: bool) -> str:
    """Return the text of the document that `change` makes of this one. Raises Refused."""
    try:
        old = yaml.safe_load(text)
    except yaml.YAMLError as error:
        # The error's own text quotes the line, which may have a password.
        mark = error.problem_mark if isinstance(error, yaml.MarkedYAMLError) else None
        where = f" at line {mark.line + 1}" if mark else ""
        raise Refused(f"could not change {what}: the file is not valid YAML{where}") from None
    new = change(old)
    root = cast(yaml.Node, yaml.compose(text))  # pyright: ignore[reportUnknownMemberType]
    lines = (text.removesuffix("\n") + "\n").splitlines(keepends=True)
    if _is_block(root):
        top = 1 if lines[0].startswith("#") else root.start_mark.line
        _edit(lines, root, old, new or {}, top if adds_first else None)
    else:
        lines = _dump(new, 0)
    edited = "".join(lines)
    with suppress(yaml.YAMLError):
        if (yaml.safe_load(edited) or None) == new:
            return edited
    raise Refused(f"could not change {what} without changing other keys")


def _edit(lines: list[str], section: yaml.Node, old: Any, new: Any, top: int | None) -> None:
    """Rewrite the innermost entries that differ and have lines of their own. New ones go to line
    `top`, or else to the end. Later lines change first, so that the nodes' marks stay right."""
    entries: list[tuple[yaml.Node, yaml.Node]] = section.value
    indent = entries[0][0].start_mark.column
    written = {name.value for name, _ in entries}
    changed = {key for key in old.keys() | new.keys() if _differs(old, new, key)}
    added = _dump({key: new[key] for key in new if key in changed - written}, indent)
    if top is None:
        end = _end_line(section)
        lines[end:end] = added
    for name, node in reversed(entries):
        key = name.value
        if key not in changed:
            continue
        changed.remove(key)  # Of two equal keys, the last one counts.
        start = name.start_mark.line
        value = new.get(key)
        if value and isinstance(value, dict) and _is_block(node):
            _edit(lines, node, old[key], value, None if top is None else start + 1)
        elif value and isinstance(value, list) and _is_block_list(node):
            lines[start + 1 : _end_line(node)] = _items(lines, start + 1, node, old[key], new[key])
        else:
            lines[start : _end_line(node)] = _dump({key: new[key]}, indent) if key in new else []
    if top is not None:
        lines[top:top] = added


def _differs(old: Mapping[str, Any], new: Mapping[str, Any], key: str) -> bool:
    """Unlike ==, this tells 1 from true."""
    return key not in old or key not in new or repr(old[key]) != repr(new[key])


def _items(
    lines: list[str], start: int, node: yaml.Node, old: Sequence[Any], new: Sequence[Any]
) -> list[str]:
    """Return a list's lines. An item that stays keeps its own, and the comments before it."""
    items: list[yaml.Node] = node.value
    present: dict[str, list[list[str]]] = {}
    for item, value in zip(items, old, strict=True):
        end = _end_line(item)
        present.setdefault(repr(value), []).append(lines[start:end])
        start = end
    indent = next(line.index("-") for line in lines[node.start_mark.line :] if _has_dash(line))
    written: list[str] = []
    for value in new:
        kept = present.get(repr(value))
        written += kept.pop(0) if kept else _dump([value], indent)
    return written


def _has_dash(line: str) -> bool:
    return line.lstrip().startswith("-")


def _is_block(node: yaml.Node) -> bool:
    return isinstance(node, yaml.MappingNode) and not node.flow_style


def _is_block_list(node: yaml.Node) -> bool:
    return isinstance(node, yaml.SequenceNode) and not node.flow_style


def _end_line(node: yaml.Node) -> int:
    """Return the line after the node's last value. A block's own mark includes later comments."""
    if isinstance(node, yaml.CollectionNode) and not node.flow_style:
        return _end_line(node.value[-1][1] if _is_block(node) else node.value[-1])
    return node.end_mark.line + bool(node.end_mark.column)


class _Dumper(yaml.SafeDumper):
    def ignore_aliases(self, data: object) -> bool:
        """Write no aliases, since pieces that are dumped separately would use the same anchor."""
        return True


def _dump(value: object, indent: int) -> list[str]:
    if not value:
        return []
    text = yaml.dump(value, Dumper=_Dumper, sort_keys=False, allow_unicode=True, width=math.inf)
    return [" " * indent + line for line in text.splitlines(keepends=True)]
