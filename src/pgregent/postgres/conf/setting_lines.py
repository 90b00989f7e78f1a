"""Parses and writes the lines of postgresql.conf, as PostgreSQL's guc-file.l reads them.

The parser accepts more unquoted values than PostgreSQL, which reports those itself.
"""

import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass

from pgregent.core.errors import Refused

INCLUDES = ("include", "include_if_exists", "include_dir")
"""The directives that name other files."""
INCLUDE_DEPTH_MAX = 10
"""How deeply PostgreSQL lets its configuration files include each other."""

_LETTER = r"A-Za-z_\x80-\U0010ffff"
_WORD = rf"[{_LETTER}][{_LETTER}0-9$]*"
_NAME = re.compile(rf"{_WORD}(?:\.{_WORD})?")
"""A parameter's name. SQL allows a dollar sign in it, but a file does not. The check of the written
file reports that, whereas a refusal here would keep an agent from starting."""
_BLANKS = r"[ \t\r]*+"
_END = rf"{_BLANKS}(?:#.*)?\n?"
_COMMENT = re.compile(_END)
_FIRST_WORD = re.compile(rf"{_BLANKS}([{_LETTER}][{_LETTER}0-9$.]*)")
_VALUE = re.compile(
    rf"{_BLANKS}=?{_BLANKS}(?:'(?P<quoted>(?:[^'\\]|\\.|'')*+)'|(?P<plain>[^ \t\r\n'#=]+)){_END}"
)
_ESCAPE = re.compile(rb"''|\\([0-7]{1,3}|.)")
_CONTROL = {b"b": b"\b", b"f": b"\f", b"n": b"\n", b"r": b"\r", b"t": b"\t"}

Value = str | int | float | bool


@dataclass(frozen=True, slots=True, kw_only=True)
class Line:
    """A line of a configuration file."""

    text: str
    """The line as it is written, with its line break."""
    name: str = ""
    """The parameter or directive, in lower case; empty if the line begins with none."""
    value: str | None = None
    """The value without quotes and escapes; None for a comment and for a malformed line."""

    @property
    def is_malformed(self) -> bool:
        return self.value is None and not _COMMENT.fullmatch(self.text)


def parse_lines(text: str) -> Iterator[Line]:
    """Yield each line of a file. Only a line feed ends a line, and the last line is given one."""
    for line in text.removesuffix("\n").split("\n") if text else ():
        yield _parse_line(f"{line}\n")


def parse_settings(text: str) -> dict[str, str]:
    """Return the last value of each name in a file, without reading the files that it includes."""
    return {line.name: line.value for line in parse_lines(text) if line.value is not None}


def _parse_line(text: str) -> Line:
    word = _FIRST_WORD.match(text)
    if word is None:
        return Line(text=text)
    # PostgreSQL ignores the case of ASCII letters only.
    name = _decode(_encode(word[1]).lower())
    found = _VALUE.fullmatch(text, word.end())
    if found is None:
        return Line(text=text, name=name)
    return Line(text=text, name=name, value=found["plain"] or _unescape(found["quoted"]))


def _unescape(quoted: str) -> str:
    """Return the value of a text in quotes. An octal escape is one byte, and a zero ends it."""
    value = _ESCAPE.sub(_escaped_byte, _encode(quoted))
    return _decode(value.partition(b"\0")[0])


def _escaped_byte(escape: re.Match[bytes]) -> bytes:
    if (code := escape[1]) is None:
        return b"'"
    if code[0] in b"01234567":
        return bytes([int(code, 8) & 0xFF])
    return _CONTROL.get(code, code)


def _encode(text: str) -> bytes:
    return text.encode("utf-8", "surrogateescape")


def _decode(content: bytes) -> str:
    return content.decode("utf-8", "surrogateescape")


def format_settings(parameters: Mapping[str, Value]) -> str:
    """Return a line for each parameter, sorted by name. Raises Refused."""
    return "".join(format_setting(name, parameters[name]) for name in sorted(parameters))


def format_setting(name: str, value: Value) -> str:
    """Return the line that sets a parameter. Raises Refused."""
    if not _NAME.fullmatch(name):
        raise Refused(f"{name!r} is not a parameter name; expected letters, digits and '_'")
    return f"{name} = {format_value(value)}\n"


def format_include(path: str, directive: str = "include") -> str:
    """Return the line that includes a file or a directory. Raises Refused."""
    return f"{directive} {format_value(path)}\n"


def format_value(value: Value) -> str:
    """Return a value as it is written in a file. Raises Refused."""
    text = value_text(value)
    # A float needs quotes too, because PostgreSQL does not accept 1e-05 without them.
    if isinstance(value, int):
        return text
    if "\0" in text:
        raise Refused(f"a parameter's value contains a NUL byte: {value!r}; remove it")
    escaped = text.replace("\\", "\\\\").replace("'", "''")
    return "'" + escaped.replace("\n", "\\n").replace("\r", "\\r") + "'"


def value_text(value: Value) -> str:
    """Return the text that PostgreSQL and `parse_lines` read where this value was written."""
    if isinstance(value, bool):
        return "on" if value else "off"
    return str(value)
