"""Parses YAML into plain values, and records the line of each key."""

import json
import re
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any, cast

import yaml

NO_EFFECT = "no effect"
"""The description of a key that is accepted but ignored begins with these words."""
HARMLESS = "harmless"
"""The code of a warning about an ignored key that the operator may leave as it is."""

_DEPTH_MAX = 30
_VALUES_MAX = 100_000
_CHARS_MAX = 4 << 20
_NO_BREAK_SPACE = "\xa0"

Keys = tuple[str | int, ...]


@dataclass(frozen=True, slots=True, kw_only=True)
class Finding:
    """One error or warning about a configuration.

    `line` counts from 1; 0 means no particular line. `variable` is the environment variable that
    the value came from, "" for the file. `file` is set if the configuration has several files.
    `code` is an error's kind, as in core.errors.Refused, or HARMLESS.
    """

    line: int
    key: str
    text: str
    variable: str = ""
    file: str = ""
    code: str = ""

    def format(self, where: str) -> str:
        """Format the finding as one line. `where` names the configuration, such as its file."""
        if self.variable:
            of = f" ({self.key})" if self.key else ""
            return f"{self.variable}{of}: {self.text}"
        where = self.file or where
        place = f"{where}:{self.line}" if self.line else where
        return f"{place}: {self.key}: {self.text}" if self.key else f"{place}: {self.text}"


@dataclass(slots=True, kw_only=True)
class Document:
    """A configuration as it was read. `variables` maps a key to the environment variable that set
    it, `files` to its file if there are several. `duplicates` are keys that occur twice in a
    section; the last value is used. `reinterpreted` are the keys of numbers and Booleans whose
    value reads differently from their text, such as 0123456, which is 42798."""

    value: Any = None
    lines: dict[Keys, int] = field(default_factory=dict[Keys, int])
    files: dict[Keys, str] = field(default_factory=dict[Keys, str])
    errors: list[Finding] = field(default_factory=list[Finding])
    duplicates: list[Finding] = field(default_factory=list[Finding])
    warnings: list[Finding] = field(default_factory=list[Finding])
    variables: dict[Keys, str] = field(default_factory=dict[Keys, str])
    reinterpreted: set[Keys] = field(default_factory=set[Keys])

    def finding(self, keys: Keys, text: str, code: str = "") -> Finding:
        """Return a finding located at the key's line or variable, or else at its section's."""
        if variable := _nearest_around(self.variables, keys):
            return Finding(line=0, key=dotted(keys), text=text, variable=variable, code=code)
        line = _nearest_around(self.lines, keys)
        file = _nearest_around(self.files, keys)
        return Finding(line=line or 0, key=dotted(keys), text=text, file=file or "", code=code)

    def at(self, keys: Keys) -> Any:
        """Return the value at the path `keys`, or None."""
        value = self.value
        for key in keys:
            value = value.get(key) if isinstance(value, dict) else None  # pyright: ignore
        return value  # pyright: ignore[reportUnknownVariableType]

    def has(self, keys: Keys) -> bool:
        """Whether the document has this key, even with an empty value."""
        around = self.at(keys[:-1])
        return isinstance(around, dict) and keys[-1] in around

    def warn(self, keys: Keys, text: str) -> None:
        self.warnings.append(self.finding(keys, text))

    def error(self, keys: Keys, text: str, code: str) -> None:
        self.errors.append(self.finding(keys, text, code))

    def ignore(self, keys: Keys, why: str, code: str = "") -> None:
        """Remove a key that has no effect, with a warning."""
        self.warnings.append(self.finding(keys, f"{NO_EFFECT}: {why}", code))
        self.pop(keys)

    def pop(self, keys: Keys) -> Any:
        """Remove the key `keys` and return its value, or None."""
        return self.at(keys[:-1]).pop(keys[-1]) if self.has(keys) else None

    def ensure_section(self, keys: Keys) -> dict[Any, Any] | None:
        """Return the section at `keys`, creating it if it is missing or empty. Returns None if a
        value on the path is not a mapping: the schema reports that error."""
        section = cast(dict[Any, Any], self.value)
        for key in keys:
            if section.get(key) is None:
                section[key] = {}
            if not isinstance(section[key], dict):
                return None
            section = section[key]
        return section

    def put(self, keys: Keys, value: Any, like: Keys) -> None:
        """Set the value at the path `keys`. Findings about it point to the line of `like`."""
        if (section := self.ensure_section(keys[:-1])) is None:
            return
        section[keys[-1]] = value
        _copy_below(self.lines, like, keys)
        _copy_below(self.files, like, keys)
        _copy_below(self.variables, like, keys)

    def move(self, old: Keys, new: Keys) -> None:
        self.put(new, self.pop(old), old)


def _nearest_around[T](known: Mapping[Keys, T], keys: Keys) -> T | None:
    while keys and keys not in known:
        keys = keys[:-1]
    return known.get(keys)


def _copy_below[T](places: dict[Keys, T], old: Keys, new: Keys) -> None:
    if (around := _nearest_around(places, old)) is not None:
        places[new] = around
    below = {new + keys[len(old) :]: at for keys, at in places.items() if keys[: len(old)] == old}
    places |= below


def dotted(keys: Keys) -> str:
    """Return the path as it appears in messages: `postgresql.listen`."""
    return ".".join(str(key) for key in keys)


def parse_yaml(text: str) -> Document:
    """Parse the text. Syntax errors are added to the document's `errors`."""
    document = Document()
    try:
        loader = yaml.SafeLoader(text)
        node = loader.get_single_node()  # pyright: ignore[reportUnknownMemberType, reportUnknownVariableType]
        line = 0
        why = "the file is empty"
        if node is not None:
            _Walk(document=document, loader=loader).record_lines(node, ())  # pyright: ignore[reportUnknownArgumentType]
            document.value = loader.construct_document(node)  # pyright: ignore
            if isinstance(document.at(()), dict):
                return document
            kind = "a list" if isinstance(document.at(()), list) else "a single value"
            line = 1
            why = f"found {kind}, expected a mapping of sections"
    except yaml.MarkedYAMLError as error:
        mark = error.problem_mark or error.context_mark
        line = mark.line + 1 if mark else 0
        why = f"not valid YAML: {error.problem}{_no_break_space_hint(text, line)}"
    except (yaml.YAMLError, ValueError, RecursionError) as error:
        reason = "nested too deeply" if isinstance(error, RecursionError) else str(error)
        line = 0
        why = f"not valid YAML: {reason}"
    document.errors.append(Finding(line=line, key="", text=why, code="invalid_yaml"))
    return document


def parse_value(text: str) -> Any:
    """Parse a YAML value of any kind, within the limits of a file. Raises yaml.YAMLError,
    ValueError, RecursionError."""
    loader = yaml.SafeLoader(text)
    if (node := loader.get_single_node()) is None:
        return None
    _Walk(document=Document(), loader=loader).record_lines(node, ())
    return loader.construct_document(node)  # pyright: ignore


def _no_break_space_hint(text: str, line: int) -> str:
    """Return a hint if a line up to `line` has a no-break space, as after pasting from a web
    page."""
    lines = [n for n, one in enumerate(text.splitlines()[:line], 1) if _NO_BREAK_SPACE in one]
    if not lines:
        return ""
    return f"; line {lines[-1]} has a no-break space: replace it with a normal space"


@dataclass(slots=True, kw_only=True)
class _Walk:
    """Visits each use of a node, and so bounds the cost of expanding the aliases later."""

    document: Document
    loader: yaml.SafeLoader
    values: int = 0
    chars: int = 0

    def record_lines(self, node: yaml.Node, path: Keys) -> None:
        if len(path) > _DEPTH_MAX:
            raise RecursionError
        self.values += 1
        if self.values > _VALUES_MAX:
            raise ValueError(f"more than {_VALUES_MAX} values, counting each use of an alias")
        if isinstance(node, yaml.ScalarNode):
            self._count_text(node)
            if self._is_reinterpreted(node):
                self.document.reinterpreted.add(path)
        elif isinstance(node, yaml.SequenceNode):
            for i, item in enumerate(node.value):
                self.document.lines[(*path, i)] = item.start_mark.line + 1
                self.record_lines(item, (*path, i))
        else:
            self._record_keys(node, path)

    def _count_text(self, node: yaml.ScalarNode) -> None:
        self.chars += len(node.value)
        if self.chars > _CHARS_MAX:
            raise ValueError(
                f"more than {_CHARS_MAX >> 20} MB of text, counting each use of an alias"
            )

    def _is_reinterpreted(self, node: yaml.ScalarNode) -> bool:
        if node.tag.endswith((":int", ":float")):
            return str(self.loader.construct_object(node)) != node.value  # pyright: ignore
        return node.tag.endswith(":bool")

    def _record_keys(self, node: yaml.Node, path: Keys) -> None:
        seen: dict[str, int] = {}
        for key, value in node.value:
            if not isinstance(key, yaml.ScalarNode):
                problem = "found a list or a mapping as a key"
                raise yaml.MarkedYAMLError(problem=problem, problem_mark=key.start_mark)
            self._count_text(key)
            name = str(key.value)
            line = key.start_mark.line + 1
            if name in seen and name != "<<":
                text = f"given twice, first in line {seen[name]}"
                self.document.duplicates.append(
                    Finding(line=line, key=dotted((*path, name)), text=text, code="duplicate_key")
                )
            seen[name] = line
            self.document.lines[(*path, name)] = line
            self.record_lines(value, (*path, name))


def is_secret(loc: Keys) -> bool:
    return loc[:2] == ("pgregent", "key") or any(_SECRET.search(str(part)) for part in loc)


def display_value(loc: Keys, value: object) -> str:
    """Format a value for a message: hide secrets, and truncate long strings."""
    match value:
        case None:
            return "nothing"
        case bool():
            return "true" if value else "false"
        case dict():
            return "a mapping"
        case list() | tuple():
            return "a list"
        case _ if is_secret(loc):
            return "a value that is not shown"
        case str():
            short = value if len(value) <= _SHOWN_MAX else value[:_SHOWN_MAX] + "…"
            return json.dumps(short, ensure_ascii=False)
        case _:
            return str(value)[:_SHOWN_MAX]


_SHOWN_MAX = 60
_SECRET = re.compile(
    r"password|secret|token|authentication|authorization|auth_data|^auth$|^url$", re.IGNORECASE
)
