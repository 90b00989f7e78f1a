"""Imports a package once, and then forks a process that runs its command for each request.

    python fork_server.py MODULE:FUNCTION DESCRIPTOR PADDING

`preloaded.py` is the client. A request is JSON with four descriptors: a socket for the process id
and the exit code, and the three standard streams. The server ends when the client has gone.
"""

import atexit
import contextlib
import ctypes
import gc
import importlib
import json
import os
import pkgutil
import signal
import socket
import sys
import time
from pathlib import Path
from typing import Any

_REQUEST_BYTES = 1 << 18
_CLONE_NEWNS = 0x20000
_ARG_START = 45
"""The index of `arg_start` among the fields of /proc/PID/stat that follow the process's name."""


def import_all(package: str) -> None:
    found = pkgutil.walk_packages(importlib.import_module(package).__path__, f"{package}.")
    for name in (module.name for module in found if not module.name.endswith("__main__")):
        with contextlib.suppress(ImportError):  # Patroni has optional dependencies.
            importlib.import_module(name)


def serve(channel: socket.socket) -> None:
    """Fork for each request. This returns only in a new process that is ready to run the
    command."""
    signal.signal(signal.SIGCHLD, signal.SIG_IGN)
    while True:
        request, descriptors, _, _ = socket.recv_fds(channel, _REQUEST_BYTES, 4)
        if not request:
            os._exit(0)
        if os.fork() == 0:
            channel.close()
            report, *streams = descriptors
            fork_and_report(report, streams)
            become(json.loads(request))
            os.write(report, f"pid {os.getpid()}".encode())
            os.close(report)
            return
        for descriptor in descriptors:
            os.close(descriptor)


def fork_and_report(report: int, streams: list[int]) -> None:
    """Fork, and return in the child, which gets the streams. The parent reports its exit code."""
    signal.signal(signal.SIGCHLD, signal.SIG_DFL)
    pid = os.fork()
    for number, descriptor in enumerate(streams):
        if pid == 0:
            os.dup2(descriptor, number)
        os.close(descriptor)
    if pid:
        code = os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1])
        with contextlib.suppress(OSError):
            os.write(report, f"exit {code}".encode())
        os._exit(0)


def become(request: dict[str, Any]) -> None:
    """Give this process the session, mounts, directory, environment, arguments and streams of a
    new command."""
    os.setsid()
    if namespace := request.get("mount_namespace"):
        enter_mount_namespace(namespace)
    os.chdir(request["cwd"])
    os.environ.clear()
    os.environ.update(request["env"])
    time.tzset()
    set_command_line(request["command"])
    sys.argv = request["argv"]
    for number, name in enumerate(("stdin", "stdout", "stderr")):
        old = getattr(sys, name)
        buffering = 1 if name == "stderr" else -1
        mode = "r" if name == "stdin" else "w"
        new = open(number, mode, buffering, old.encoding, old.errors, closefd=False)  # noqa: SIM115
        setattr(sys, name, new)
        setattr(sys, f"__{name}__", new)


def enter_mount_namespace(path: str) -> None:
    with open(path, "rb") as namespace:
        if ctypes.CDLL(None, use_errno=True).setns(namespace.fileno(), _CLONE_NEWNS):
            raise OSError(code := ctypes.get_errno(), os.strerror(code), path)


def set_command_line(words: list[str]) -> None:
    """Overwrite the command line in /proc, by which tests find processes. PADDING makes room for
    it."""
    fields = Path("/proc/self/stat").read_text().rpartition(")")[2].split()
    start, end = map(int, fields[_ARG_START : _ARG_START + 2])
    line = b"\0".join(map(os.fsencode, words))[: end - start - 1]
    ctypes.memmove(start, line.ljust(end - start, b"\0"), end - start)


def build_models() -> None:
    """Build the validators of all Pydantic models now, so that the forked processes do not have
    to."""
    models = [sys.modules["pydantic"].BaseModel] if "pydantic" in sys.modules else []
    while models:
        for model in models.pop().__subclasses__():
            model.model_rebuild(raise_errors=False)
            models.append(model)


def exit_at_once(codes: list[int]) -> None:
    """Exit without Python's cleanup, because freeing all modules takes longer than most
    commands."""
    if codes:
        sys.stdout.flush()
        sys.stderr.flush()
        os._exit(codes[0])


def main() -> None:
    module, function = sys.argv[1].split(":")
    codes: list[int] = []
    atexit.register(exit_at_once, codes)  # The first to register runs last.
    gc.disable()
    import_all(module.partition(".")[0])
    build_models()
    gc.freeze()
    gc.enable()
    serve(socket.socket(fileno=int(sys.argv[2])))
    try:
        getattr(sys.modules[module], function)(prog_name=sys.argv[0])
    except SystemExit as ended:
        if isinstance(ended.code, int):
            codes.append(ended.code)
        raise


if __name__ == "__main__":
    main()
