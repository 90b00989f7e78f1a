"""`python -m tests.checks` checks what describes the source: the manual, the core's docstrings and
the catalogue of mutants. It also checks the workflows, that the checkers are independent of the
product, that no file imports a test file, and that no import blocks the agent's loop.
It prints one line for each mistake.
"""

import re
import sys
from collections import Counter
from collections.abc import Iterator
from pathlib import Path

from tests.mutants.catalogue import MUTANTS
from tests.tools import independent_checkers, late_imports, workflows
from tests.tools.docs import (
    check,
    command_tables,
    config_tables,
    finding_tables,
    messages,
    recipes,
    source_style,
    state_parts,
    words,
)

ROOT = Path(__file__).resolve().parents[1]


def outdated_tables() -> Iterator[str]:
    for page, module in (("configuration.md", config_tables), ("commands.md", command_tables)):
        text = (ROOT / "docs" / page).read_text(encoding="utf-8")
        if config_tables.fill_page(text, module.tables()) != text:
            yield f"docs/{page} is outdated: run `python -m {module.__name__} docs/{page}`"
    for path, text in finding_tables.files().items():
        if path.read_text(encoding="utf-8") != text:
            yield f"{path.relative_to(ROOT)} is outdated: run `python -m {finding_tables.__name__}`"


def undescribed_keys() -> Iterator[str]:
    rows = list(config_tables.rows())
    yield from (f"the key {row.key} has no description" for row in rows if not row.meaning)
    names = Counter(name for row in rows for name in (row.key, *row.aliases))
    yield from (f"several keys have the name {name}" for name, n in names.items() if n > 1)


def outdated_mutants() -> Iterator[str]:
    for mutant in MUTANTS:
        where = f'tests/mutants: "{mutant.name}"'
        file, _, test = mutant.caught_by.partition("::")
        try:
            source = (ROOT / "src" / "pgregent" / mutant.file).read_text()
            compile(mutant.applied_to(source), mutant.file, "exec")
            if not re.search(rf"def {test.partition('[')[0]}\(", (ROOT / file).read_text()):
                yield f"{where}: there is no test {mutant.caught_by}"
        except (OSError, SyntaxError, ValueError) as error:
            yield f"{where}: {error}"


def imports_of_test_files() -> Iterator[str]:
    statement = re.compile(r"^ *(?:from|import) tests\b[\w.]*(?:\.| import )test_\w+", re.MULTILINE)
    for path in sorted([*ROOT.glob("tests/**/*.py"), *ROOT.glob("bench/**/*.py")]):
        if statement.search(path.read_text(encoding="utf-8")):
            yield f"{path.relative_to(ROOT)} imports a test file: move the code to a helper module"


def mistakes() -> Iterator[str]:
    yield from check.mistakes(ROOT)
    for file in words.checked_files():
        yield from words.findings(file)
    yield from outdated_tables()
    yield from undescribed_keys()
    yield from command_tables.mistakes()
    yield from messages.mistakes()
    yield from recipes.mistakes(ROOT)
    yield from state_parts.mistakes()
    yield from source_style.mistakes(ROOT)
    yield from outdated_mutants()
    yield from independent_checkers.mistakes(ROOT)
    yield from imports_of_test_files()
    yield from late_imports.mistakes(ROOT)
    yield from workflows.mistakes()


if __name__ == "__main__":
    found = list(mistakes())
    print("\n".join(found) or "the manual, the docstrings and the mutants match the source")
    sys.exit(bool(found))
