"""Changes one key in the text of a YAML file, and keeps its other lines with their comments."""

import math
from collections.abc import Sequence
from typing import Any, cast

import yaml

from pgregent.core.errors import Refused


def with_key(text: str, keys: Sequence[str], value: object) -> str:
    """Return the text with `value` at the path `keys`; None removes the key. Raises Refused if
    that would change other values too, as with an anchor."""
    try:
        document = yaml.safe_load(text)
        wanted = _updated(document, keys, value)
        root = cast(yaml.Node, yaml.compose(text))  # pyright: ignore[reportUnknownMemberType]
        lines = (text.removesuffix("\n") + "\n").splitlines(keepends=True)
        edited = _edit(lines, root, keys, wanted) if _is_block(root) else _dump(wanted, 0)
        if (yaml.safe_load("".join(edited)) or None) == wanted:
            return "".join(edited)
    except yaml.YAMLError:
        pass
    raise Refused(f"could not change {'.'.join(keys)} without changing other keys")


def _updated(section: object, keys: Sequence[str], value: object) -> Any:
    """Return a changed copy. A section that becomes empty is removed."""
    changed = dict(cast(dict[str, Any], section)) if isinstance(section, dict) else {}
    key, *deeper = keys
    changed[key] = _updated(changed.get(key), deeper, value) if deeper else value
    if changed[key] is None:
        del changed[key]
    return changed or None


def _edit(lines: list[str], section: yaml.Node, keys: Sequence[str], wanted: Any) -> list[str]:
    """Rewrite the innermost entry on the path that has lines of its own."""
    key, *deeper = keys
    entries: list[tuple[yaml.Node, yaml.Node]] = section.value
    indent = entries[0][0].start_mark.column
    new = wanted.get(key)
    written = [] if new is None else _dump({key: new}, indent)
    found = [(name, node) for name, node in entries if name.value == key]
    if not found:
        end = _end_line(section)
        return [*lines[:end], *written, *lines[end:]]
    name, node = found[-1]
    if deeper and new is not None and _is_block(node):
        return _edit(lines, node, deeper, new)
    start = name.start_mark.line
    if isinstance(node, yaml.SequenceNode) and not node.flow_style and isinstance(new, list):
        written = [lines[start], *_items(lines, start + 1, node, cast(list[str], new))]
    return [*lines[:start], *written, *lines[_end_line(node) :]]


def _items(lines: list[str], start: int, node: yaml.Node, wanted: Sequence[str]) -> list[str]:
    """Return a list's lines. An item that stays keeps its own, and the comments before it."""
    present: dict[str, list[str]] = {}
    for item in node.value:
        end = _end_line(item)
        present[str(item.value)] = lines[start:end]
        start = end
    items: list[yaml.Node] = node.value
    indent = lines[items[0].start_mark.line].index("-")
    return [line for item in wanted for line in present.get(item) or _dump([item], indent)]


def _is_block(node: yaml.Node) -> bool:
    return isinstance(node, yaml.MappingNode) and not node.flow_style


def _end_line(node: yaml.Node) -> int:
    """Return the line after the node's last value. A block's own mark includes later comments."""
    if isinstance(node, yaml.CollectionNode) and not node.flow_style:
        return _end_line(node.value[-1][1] if _is_block(node) else node.value[-1])
    return node.end_mark.line + bool(node.end_mark.column)


def _dump(value: object, indent: int) -> list[str]:
    text = yaml.safe_dump(value, sort_keys=False, allow_unicode=True, width=math.inf)
    return [" " * indent + line for line in text.splitlines(keepends=True)]
