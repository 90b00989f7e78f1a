"""Separates pgBackRest's warnings from what it was asked for.

Since 2.53, it prints those about its configuration to standard output, before it applies
--log-level-console. All others go to standard error, in a shorter form.
"""

import re

_WARNING = re.compile(rb"(?:(?:[-\d]+ [\d:.]+ )?P\d+ +)?WARN: (.*(?:\n(?: {6,}|HINT: ).*)*)\n?")
"""The further lines of a warning are indented, unless a caller has stripped them."""


def split_warnings(output: bytes) -> tuple[list[str], bytes]:
    """Return the warnings with which `output` begins, each as one line, and what follows them."""
    warnings: list[str] = []
    end = 0
    while found := _WARNING.match(output, end):
        warnings.append(" ".join(found[1].decode(errors="replace").split()))
        end = found.end()
    return warnings, output[end:]
