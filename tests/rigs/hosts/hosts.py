"""Simulates hosts that boot systemd and share a network. host.sh starts each of them.

Each host has its own namespaces and root file system, so an administrator's commands run as they
are written, and change nothing on this machine.
"""

import os
import shutil
import subprocess
import sysconfig
from collections.abc import Generator, Mapping
from contextlib import ExitStack, contextmanager
from pathlib import Path

from tests.rigs import places, timeouts
from tests.rigs.chaos import leftovers, net
from tests.rigs.chaos.disks import remove_base
from tests.rigs.cluster.processes import alive
from tests.rigs.hosts.debian import DEBIAN_12, Debian
from tests.rigs.hosts.disk import make_disk, register_packages
from tests.rigs.waiting import LIMIT_S, until

CLIENT = "client"
_SCRIPT = Path(__file__).with_name("host.sh")
NEEDS = ("curl", "etcd", "haproxy", "namespaces", "openssl", "postgresql-15", "systemd")
"""The packages that the page installs, and the features needed to simulate a host."""
_COMMAND_S = 400
_NAMESPACES = ("unshare", "-C", "-m", "-p", "-u", "-i", "-f", "--mount-proc")
_ENVIRONMENT = {"PATH": "/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin", "LC_ALL": "C.UTF-8"}


def what_is_missing() -> str:
    """Return why this machine cannot simulate hosts although it meets NEEDS, or "" if it can."""
    if _cgroups() is None:
        return "no cgroup v2 hierarchy is mounted"
    return _not_allowed()


def _not_allowed() -> str:
    script = (
        "mount --make-rprivate / && mount -t tmpfs tmpfs /mnt && cd /mnt && mkdir old"
        " && mount -t cgroup2 none old && umount old && /usr/sbin/pivot_root . old"
    )
    probe = [*_NAMESPACES, "-n", "sh", "-c", script]
    done = subprocess.run(probe, capture_output=True, text=True, timeout=LIMIT_S, check=False)
    return f"namespaces are not allowed here: {done.stderr.strip()}" if done.returncode else ""


def _cgroups() -> Path | None:
    mounts = (line.split() for line in Path("/proc/self/mounts").read_text().splitlines())
    return next((Path(words[1]) for words in mounts if words[2] == "cgroup2"), None)


def _remove_cgroup(folder: Path) -> bool:
    """Return whether the cgroup was removed: killed processes can keep it busy for a moment."""
    for below, _, _ in os.walk(folder, topdown=False):
        try:
            os.rmdir(below)
        except OSError:
            return False
    return True


class Host:
    """One simulated host. `on` boots it, and `off` cuts its power. Its disk survives a power
    cut."""

    def __init__(self, network: net.Net, place: net.Host, disk: Path, debian: Debian) -> None:
        self._network = network
        self.debian = debian
        self._usr = str(debian.root / "usr")
        self.name, self.address = place.name, place.address
        self.place = place
        self._disk = disk
        self._cgroup = (_cgroups() or Path()) / f"{disk.parent.name}-{place.name}"
        self._console = disk.with_suffix(".console")
        self._unshare: subprocess.Popen[bytes] | None = None
        self._init = 0

    @property
    def is_on(self) -> bool:
        """Return whether the host is powered on."""
        return self._unshare is not None

    def on(self) -> None:
        """Boot the host. Call this in the main thread: the host is killed when that thread ends."""
        self._link("up")
        self._cgroup.mkdir(exist_ok=True)
        enter = f'echo $$ > {self._cgroup}/cgroup.procs && exec "$@"'
        with self._console.open("ab") as log:
            self._unshare = subprocess.Popen(
                [
                    *(*self.place.prefix, "sh", "-c", enter, "sh"),
                    *("setpriv", "--pdeathsig=KILL", *_NAMESPACES, "--kill-child"),
                    *("bash", str(_SCRIPT), str(self._disk), self._usr),
                ],
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
            )

    def wait_booted(self) -> None:
        """Wait until systemd has started the enabled units."""
        until(f"{self.name} has booted", self._booted)

    def _booted(self) -> bool:
        assert self._unshare and self._unshare.poll() is None, self._console.read_text()
        pid = self._unshare.pid
        children = Path(f"/proc/{pid}/task/{pid}/children").read_text().split()
        self._init = int(children[0]) if children else 0
        return bool(self._init) and not self._run("systemctl is-active multi-user.target")[0]

    def off(self) -> None:
        """Cut the power: kill all of the host's processes without closing their connections.

        Unsynced writes survive, because the page cache is this machine's.
        """
        self._link("down")
        if self._unshare is not None:
            self._unshare.kill()
            self._unshare.wait(LIMIT_S)
            self._unshare = None
        until(f"{self.name} is off", lambda: not self.processes())
        gone = f"no control group is left of {self.name}"
        until(gone, lambda: _remove_cgroup(self._cgroup))
        net.run(*self.place.prefix, "nft", "flush", "ruleset")

    @contextmanager
    def paused(self) -> Generator[None]:
        """Pause the host like a virtual machine: no process runs, and no packet arrives or leaves.

        Unlike in a virtual machine, the kernel's timers go on, so its own TCP backs off too.
        """
        freeze, events = self._cgroup / "cgroup.freeze", self._cgroup / "cgroup.events"
        freeze.write_text("1")
        try:
            with self._network.silenced(self.name):
                until(f"{self.name} is frozen", lambda: "frozen 1" in events.read_text())
                yield
        finally:
            freeze.write_text("0")

    def reboot_into(self, debian: Debian) -> None:
        """Stand in for `apt full-upgrade`: a newer release's programs cover the old ones, and those
        without a successor stay. No package's scripts run, and /etc does not change."""
        self.off()
        self.debian, self._usr = debian, f"{debian.root / 'usr'}:{self._usr}"
        register_packages(self._disk, debian)
        self.on()
        self.wait_booted()

    def _link(self, state: str) -> None:
        net.run("ip", "-n", self.place.namespace, "link", "set", "eth0", state)

    def processes(self) -> set[int]:
        """Return the pids of all processes on the host."""
        return {pid for pid in net.processes_in(self.place.namespace) if alive(pid)}

    def _run(self, script: str, typed: str = "") -> tuple[int, str]:
        enter = ("nsenter", f"--target={self._init}", "--all", "--")
        done = subprocess.run(
            [*enter, "bash", "-euo", "pipefail", "-c", script],
            env=_ENVIRONMENT | timeouts.environment(),
            input=typed,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            timeout=_COMMAND_S,
            check=False,
            # Without a terminal, programs read passwords from their input.
            start_new_session=True,
        )
        return done.returncode, done.stdout

    def sh(self, script: str, typed: str = "") -> str:
        """Run a script as root in /root, assert that it succeeds, and return its output."""
        code, said = self._run(f"cd /root\n{script}", typed)
        assert code == 0, f"{self.name}: exit code {code} of\n{script}\n{said}"
        return said

    def receive(self, source: Path) -> None:
        """Copy a file or a folder to /root, as `scp -r` would."""
        target = self._disk / "root" / source.name
        if source.is_dir():
            shutil.copytree(source, target, dirs_exist_ok=True)
        else:
            shutil.copy(source, target)

    def write(self, path: str, text: str) -> None:
        """Write a file, as an editor would."""
        self.sh(f"cat > {path} <<'END OF FILE'\n{text}END OF FILE")

    def logs(self) -> str:
        """Return the tails of its service logs."""
        files = [self._console, *sorted((self._disk / "var/log").glob("*.log"))]
        return "".join(f"--- {f.name} of {self.name}\n{f.read_text()[-3000:]}\n" for f in files)


class Admin:
    """The administrator's machine, simulated by a local directory and the checkout's `pgregent`."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory

    def sh(self, script: str, typed: str = "") -> str:
        """Run a script in the directory, assert that it succeeds, and return its output."""
        done = subprocess.run(
            ["bash", "-euo", "pipefail", "-c", script],
            cwd=self.directory,
            env=os.environ | {"PATH": f"{sysconfig.get_path('scripts')}:{_ENVIRONMENT['PATH']}"},
            input=typed,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            timeout=_COMMAND_S,
            check=False,
        )
        assert done.returncode == 0, f"exit code {done.returncode} of\n{script}\n{done.stdout}"
        return done.stdout


class Hosts:
    """A context manager that boots hosts. Use it in the main thread, which moves to the host
    `client`.

    `numbers` and `client` give the last number of each host's address in 192.0.2.0/24.
    """

    def __init__(self, numbers: Mapping[str, int], client: int, debian: Debian = DEBIAN_12) -> None:
        self._debian = debian
        self._numbers = numbers
        self._client = client
        self._stack = ExitStack()
        self.by_name: dict[str, Host] = {}

    def __enter__(self) -> Hosts:
        leftovers.remove_leftovers()
        _remove_left_cgroups()
        with ExitStack() as stack:
            base = places.make_directory(f"{net.PREFIX}-{os.getpid()}-")
            stack.callback(remove_base, base)
            # It contains copies of /etc, which other users must not read.
            base.chmod(0o700)
            network = stack.enter_context(net.Net())
            added = {name: network.add(name, number) for name, number in self._numbers.items()}
            addresses = {name: place.address for name, place in added.items()}
            for name, place in added.items():
                (base / name).mkdir()
                make_disk(base / name, name, addresses, self._debian)
                self.by_name[name] = Host(network, place, base / name, self._debian)
                stack.callback(self.by_name[name].off)
                self.by_name[name].on()
            net.enter(network.add(CLIENT, self._client))
            stack.callback(net.leave)
            for host in self.by_name.values():
                host.wait_booted()
            self._stack = stack.pop_all()
        return self

    def __exit__(self, *_: object) -> None:
        self._stack.close()


def _remove_left_cgroups() -> None:
    for folder in (_cgroups() or Path()).glob(f"{net.PREFIX}-*"):
        if leftovers.is_left(folder.name):
            until(f"{folder} is removed", lambda f=folder: _remove_cgroup(f))
