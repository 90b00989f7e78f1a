"""Describes the files of the package pgregent, for both formats, by putting them into a root."""

import hashlib
import shutil
from pathlib import Path

from deploy.lock import ROOT
from deploy.packages import tree
from deploy.packages.tree import run, write
from pgregent.setup.hosts.layouts import LAYOUTS, LayoutName
from pgregent.setup.hosts.system_files import SOURCE

HERE = Path(__file__).resolve().parent
HOME = "usr/lib/pgregent"
"""functions.sh explains what is in it."""
MANUAL = "usr/share/doc/pgregent"
UNITS = sorted(SOURCE.glob("*.service"))
_ZSH_FOLDERS = {"debian": "vendor-completions", "rpm": "site-functions"}


def files_of(folder: Path) -> list[Path]:
    return sorted(path for path in folder.rglob("*") if path.is_file() and not path.is_symlink())


def _digest(folder: Path) -> str:
    """Return what distinguishes two builds of one version."""
    found = hashlib.sha256()
    for path in files_of(folder):
        if path.suffix != ".pyc":
            found.update(bytes(path.relative_to(folder)) + path.read_bytes())
    return found.hexdigest()[:8]


def build_program(folder: Path, version: str) -> str:
    """Create `folder` with the program, and return the name of the release's directory."""
    tree.add_libraries(folder)
    tree.add_source(folder)
    release = f"{version}-{_digest(folder)}"
    tree.add_commands(folder, Path("/", HOME, release))
    return release


def stage(root: Path, program: Path, layout: LayoutName) -> None:
    """Fill the package's root directory. All files in `etc` are configuration files."""
    (root / HOME).mkdir(parents=True)
    run("cp", "-al", program, root / HOME / "package")
    completions = {
        "bash": "usr/share/bash-completion/completions/pgregent",
        "zsh": f"usr/share/zsh/{_ZSH_FOLDERS[layout]}/_pgregent",
        "fish": "usr/share/fish/vendor_completions.d/pgregent.fish",
    }
    for shell, place in completions.items():
        command = (program / tree.INTERPRETER, "-IB", program / "bin/pgregent")
        write(root / place, run(*command, _PGREGENT_COMPLETE=f"{shell}_source"))
    for unit in UNITS:
        text = unit.read_text()
        for debians, own in LAYOUTS[layout].programs.items():
            text = text.replace(debians, own)
        write(root / "usr/lib/systemd/system" / unit.name, text)
    write(root / "etc/needrestart/conf.d/pgregent.conf", (HERE / "needrestart.conf").read_text())
    write(root / "etc/logrotate.d/pgregent", (SOURCE / "logrotate.conf").read_text())
    shutil.copytree(ROOT / "docs", root / MANUAL)
    shutil.copy(ROOT / "CHANGELOG.md", root / MANUAL)


def stage_patroni_names(root: Path) -> None:
    (root / "usr/bin").mkdir(parents=True)
    for name in tree.PATRONI_NAMES:
        (root / "usr/bin" / name).symlink_to(f"/{HOME}/current/libexec/{name}")
