"""Builds the Debian packages pgregent and pgregent-patroni: `make deb`. It needs no root.

The packages are for this machine's release of Debian and its architecture, which their files'
names state.
"""

import argparse
import hashlib
import os
import platform
import re
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Mapping
from pathlib import Path

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[1]
PYTHON = Path("/usr/bin/python3").resolve()
HOME = "usr/lib/pgregent"
"""functions.sh explains what is in it."""
SYSTEM = ROOT / "src/pgregent/hosts/system"
UNITS = sorted(SYSTEM.glob("*.service"))
PATRONI_NAMES = ("patroni", "patronictl")
COMPLETIONS = {
    "bash": "usr/share/bash-completion/completions/pgregent",
    "zsh": "usr/share/zsh/vendor-completions/_pgregent",
    "fish": "usr/share/fish/vendor_completions.d/pgregent.fish",
}


def run(*command: str | Path, **variables: str) -> str:
    """Return a command's output. Exits if it fails."""
    kept = {name: value for name, value in os.environ.items() if not name.startswith("PYTHON")}
    done = subprocess.run(
        command, env=kept | variables, stdout=subprocess.PIPE, text=True, check=False
    )
    if done.returncode:
        sys.exit(f"{done.stdout}{' '.join(map(str, command))}: exit code {done.returncode}")
    return done.stdout


def write(path: Path, text: str) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(text)
    path.chmod(0o755 if text.startswith("#!") else 0o644)


def install_libraries(folder: Path) -> None:
    """Make `folder` a virtual environment of Debian's Python, with pgregent and its libraries."""
    site = folder / "lib" / PYTHON.name / "site-packages"
    install = (sys.executable, ROOT / "deploy/lock.py", "install", "--python", PYTHON)
    options = ("--quiet", "--no-compile", "--root-user-action=ignore", "--no-warn-conflicts")
    with tempfile.TemporaryDirectory() as tools:
        run(*install, "build", *options, "--target", tools)
        run(*install, "runtime", *options, "--target", site, PYTHONPATH=tools)
    shutil.rmtree(site / "bin", ignore_errors=True)
    ignored = shutil.ignore_patterns("__pycache__")
    shutil.copytree(ROOT / "src/pgregent", site / "pgregent", ignore=ignored)
    write(folder / "pyvenv.cfg", f"home = {PYTHON.parent}\ninclude-system-site-packages = false\n")
    (folder / "bin").mkdir()
    (folder / "bin/python").symlink_to(PYTHON)


def files_of(folder: Path) -> list[Path]:
    return sorted(path for path in folder.rglob("*") if path.is_file() and not path.is_symlink())


def digest(folder: Path) -> str:
    """Return what distinguishes two builds of one version."""
    found = hashlib.sha256()
    for path in files_of(folder):
        found.update(bytes(path.relative_to(folder)) + path.read_bytes())
    return found.hexdigest()[:8]


def stage_pgregent(root: Path, version: str) -> str:
    """Fill the package's root directory, and return the name of the release's directory."""
    folder = root / HOME / "package"
    install_libraries(folder)
    release = f"{version}-{digest(folder)}"
    # Agents cannot write there, and compiling would take seconds of the time that a restart has.
    compileall = ("-m", "compileall", "-qq", "-j0", "--invalidation-mode=unchecked-hash")
    run(PYTHON, *compileall, "-s", folder, "-p", f"/{HOME}/{release}", folder / "lib")

    # Not in bin, which is on the PATH of the agent's scripts.
    modules = {f"libexec/{name}": f"patroni_names.{name}" for name in PATRONI_NAMES}
    for name, module in {"bin/pgregent": "main", **modules}.items():
        start = f"from pgregent.cli.{module} import main\n\nraise SystemExit(main())\n"
        write(folder / name, f"#!/{HOME}/{release}/bin/python -I\n{start}")
    for shell, place in COMPLETIONS.items():
        command = (folder / "bin/python", "-IB", folder / "bin/pgregent")
        write(root / place, run(*command, _PGREGENT_COMPLETE=f"{shell}_source"))
    for unit in UNITS:
        write(root / "usr/lib/systemd/system" / unit.name, unit.read_text())
    write(root / "etc/needrestart/conf.d/pgregent.conf", (HERE / "needrestart.conf").read_text())
    write(root / "etc/logrotate.d/pgregent", (SYSTEM / "logrotate.conf").read_text())
    shutil.copytree(ROOT / "docs", root / "usr/share/doc/pgregent")
    shutil.copy(ROOT / "CHANGELOG.md", root / "usr/share/doc/pgregent")
    return release


def stage_patroni_names(root: Path) -> None:
    (root / "usr/bin").mkdir(parents=True)
    for name in PATRONI_NAMES:
        (root / "usr/bin" / name).symlink_to(f"/{HOME}/current/libexec/{name}")


def distribution() -> str:
    """Return a name such as "debian12". Debian's testing and unstable suites have no number."""
    system = platform.freedesktop_os_release()
    return system["ID"] + system.get("VERSION_ID", "")


def pack(root: Path, values: Mapping[str, str], output: Path) -> Path:
    """Build the package that `root` is named after. `values` replace @NAME@ in control files."""
    write(root / "usr/share/doc" / root.name / "copyright", (ROOT / "LICENSE").read_text())
    files = files_of(root)
    values = {**values, "SIZE": str(sum(path.stat().st_size for path in files) // 1024)}
    sums = (f"{hashlib.md5(f.read_bytes()).hexdigest()}  {f.relative_to(root)}\n" for f in files)
    write(root / "DEBIAN/md5sums", "".join(sums))
    for template in (HERE / root.name).iterdir():
        text = template.read_text().replace("@FUNCTIONS@", (HERE / "functions.sh").read_text())
        write(root / "DEBIAN" / template.name, re.sub("@([A-Z]+)@", lambda m: values[m[1]], text))
    run("chmod", "-R", "u=rwX,go=rX", root)
    [architecture] = re.findall("(?m)^Architecture: (.*)", (root / "DEBIAN/control").read_text())
    file = output / f"{root.name}_{values['VERSION']}_{distribution()}_{architecture}.deb"
    run("dpkg-deb", "--root-owner-group", "-Zzstd", "--build", root, file)
    return file


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("output", nargs="?", type=Path, default=ROOT / "dist")
    output: Path = parser.parse_args().output
    if not shutil.which("dpkg-deb") or not re.fullmatch(r"python3\.(1[1-9]|[2-9]\d)", PYTHON.name):
        sys.exit("the packages can be built only on Debian 12 or newer, with python3 installed")
    [version] = re.findall('__version__ = "(.*)"', (ROOT / "src/pgregent/__init__.py").read_text())
    output.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory() as temporary:
        program, names = Path(temporary, "pgregent"), Path(temporary, "pgregent-patroni")
        values = {
            "VERSION": version,
            "RELEASE": stage_pgregent(program, version),
            "ARCHITECTURE": run("dpkg", "--print-architecture").strip(),
            "PYTHON": PYTHON.name,
            "LIBC": platform.libc_ver()[1],
            "UNITS": " ".join(unit.name for unit in UNITS),
        }
        stage_patroni_names(names)
        print(pack(program, values, output))
        print(pack(names, values, output))


if __name__ == "__main__":
    main()
