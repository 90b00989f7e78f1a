"""Copies Python libraries for a host from the tests' environment, which is much faster than pip."""

import shutil
from collections.abc import Iterable
from importlib.metadata import distribution
from pathlib import Path


def copy(names: Iterable[str], site: Path) -> None:
    """Copy these distributions, without their dependencies, into the folder `site`."""
    for name in names:
        library = distribution(name)
        for top in {file.parts[0] for file in library.files or ()} - {"..", "__pycache__"}:
            source = Path(str(library.locate_file(top)))
            if source.is_dir():
                shutil.copytree(source, site / top, dirs_exist_ok=True)
            elif source.exists():
                shutil.copy2(source, site)
