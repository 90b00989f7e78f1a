"""`python -m tests.tools.unknown_keys [FOLDER]...` finds lookups of keys that a TypedDict lacks.

pyright reports `status["misspelt"]`, but accepts `status.get("misspelt")` and `"misspelt" in
status`, which is how commands read the fields that older agents lack. So this check runs pyright
on a copy of the source in which each such lookup also has a subscript.
"""

import ast
import json
import re
import subprocess
import sys
import tempfile
from collections.abc import Iterator, Sequence
from pathlib import Path

SOURCE = Path(__file__).resolve().parents[2] / "src" / "pgregent"
_UNKNOWN_KEY = re.compile(r'"[^"]+" is not a defined key in "[^"]+"')


class _AddSubscripts(ast.NodeTransformer):
    def visit(self, node: ast.AST) -> ast.AST:
        match self.generic_visit(node):
            case ast.Call(
                ast.Attribute(document, "get"), [ast.Constant(str(key)), *_]
            ) | ast.Compare(ast.Constant(str(key)), [ast.In() | ast.NotIn()], [document]):
                both = ast.Tuple([ast.Subscript(document, ast.Constant(key)), node])
                return ast.Subscript(both, ast.Constant(1))
            case _:
                return node


def mistakes(source: Path = SOURCE, folders: Sequence[str] = ()) -> Iterator[str]:
    """Yield a line for each unknown key in these folders of the package, or in all of it."""
    with tempfile.TemporaryDirectory() as directory:
        package = Path(directory).resolve() / source.name
        for file in source.rglob("*.py"):
            copy = package / file.relative_to(source)
            copy.parent.mkdir(parents=True, exist_ok=True)
            tree = _AddSubscripts().visit(ast.parse(file.read_bytes()))
            copy.write_text(ast.unparse(tree), encoding="utf-8")
        command = [sys.executable, "-m", "pyright", "--outputjson", "--pythonpath", sys.executable]
        command += [str(package / folder) for folder in folders]
        result = subprocess.run(command, cwd=directory, stdout=subprocess.PIPE, check=False)
    for diagnostic in json.loads(result.stdout)["generalDiagnostics"]:
        if unknown := _UNKNOWN_KEY.search(diagnostic["message"]):
            yield f"{Path(diagnostic['file']).relative_to(package)}: {unknown[0]}"


if __name__ == "__main__":
    found = sorted(set(mistakes(folders=sys.argv[1:])))
    print("\n".join(found) or "each key that is looked up in a TypedDict is defined")
    sys.exit(bool(found))
