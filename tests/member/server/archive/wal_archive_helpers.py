"""Helpers that test_wal_archive.py shares with other tests."""

import shlex
import shutil
import sys
from pathlib import Path

import click

import pgregent
from tests.rigs.postgresql.pg import Servers

# Dies (by DIE_BY) before the DIE_AT-th change or sync in the archive DIE_IN. FASTER: files that
# other servers put in place, one just before each rename or link.
CODE = """
import os, signal, sys
from pgregent.cli.main import main
die_at, where = int(os.environ.get("DIE_AT", "0")), os.environ.get("DIE_IN", "")
def step(*_):
    global die_at
    die_at -= 1
    if die_at == 0:
        os.kill(os.getpid(), int(os.environ.get("DIE_BY", signal.SIGKILL)))
faster = list(filter(None, os.environ.get("FASTER", "").split(":")))
def hook(event, args):
    if event in ("os.rename", "os.link") and faster:
        source, target = faster.pop(0), args[0 if event == "os.rename" else 1]
        later = faster[:]
        faster.clear()
        os.replace(source, target)
        faster.extend(later)
    if event in ("open", "os.link", "os.rename", "os.remove", "os.mkdir"):
        if any(str(arg).startswith(where) for arg in args):
            step()
if where:
    fsync = os.fsync
    os.fsync = lambda fd: (step(), fsync(fd))
if where or faster:
    sys.addaudithook(hook)
main(prog_name="pgregent")
"""


def write_program(servers: Servers) -> Path:
    """A `pgregent` that PostgreSQL's user can run, though it may not reach this checkout."""
    program = servers.root / "pgregent"
    packages = servers.root / "packages"
    for module in (pgregent, click):
        shutil.copytree(module.__path__[0], packages / module.__name__, dirs_exist_ok=True)
    words = ["env", f"PYTHONPATH={packages}", sys.executable, "-P", "-B", "-c", CODE]
    program.write_text(f'#!/bin/sh\nexec {shlex.join(words)} "$@"\n')
    program.chmod(0o755)
    return program
