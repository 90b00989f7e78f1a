"""Installs the applications' drivers from PyPI and npm, and compiles the Java application. Each
step runs once, into the tests' cache. The test needs "drivers"."""

import fcntl
import hashlib
import subprocess
import sys
from pathlib import Path

from tests.rigs.conda import cache

_PYPI = ("asyncpg==0.32.0", "greenlet==3.5.6", "psycopg-pool==3.3.4", "sqlalchemy==2.1.10")
_NPM = ("pg@8.23.1", "pg-connection-string@2.14.1", "pg-pool@3.14.0", "pg-protocol@1.16.1")
_JARS = ":".join(
    f"/usr/share/java/{name}.jar" for name in ("HikariCP", "postgresql", "slf4j-api", "slf4j-nop")
)
_INSTALL_S = 300


def _built(version: object, *command: str | Path) -> Path:
    """Return the directory that the command has filled; it is the command's last argument."""
    directory = cache() / f"drivers-{hashlib.sha256(repr(version).encode()).hexdigest()[:12]}"
    with directory.with_suffix(".lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not (done := directory / ".installed").exists():
            directory.mkdir(exist_ok=True)
            subprocess.run([*command, directory], check=True, timeout=_INSTALL_S)
            done.touch()
    return directory


def python_path() -> Path:
    pip = (sys.executable, "-m", "pip", "install", "--quiet", "--no-deps", "--upgrade")
    return _built((_PYPI, sys.version_info[:2]), *pip, *_PYPI, "--target")


def node_path() -> Path:
    npm = ("npm", "install", "--no-audit", "--no-fund", "--ignore-scripts", "--omit=optional")
    return _built(_NPM, *npm, *_NPM, "--prefix") / "node_modules"


def class_path() -> str:
    source = Path(__file__).with_name("JdbcApp.java")
    return f"{_built(source.read_text(), 'javac', '-cp', _JARS, source, '-d')}:{_JARS}"


def install() -> None:
    python_path()
    node_path()
    class_path()


if __name__ == "__main__":
    install()
