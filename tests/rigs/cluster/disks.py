"""Runs a cluster whose hosts each have a second disk, which can be unmounted or exchanged."""

import os
import subprocess
from pathlib import Path

from tests.rigs.cluster.plain import own
from tests.rigs.cluster.upgrades import UpgradeCluster
from tests.rigs.waiting import LIMIT_S, until


class DiskCluster(UpgradeCluster):
    """Each member has a mount namespace that outlasts its agent. There, `volume` is a mount point
    of PostgreSQL's user, with the member's directory `disk` mounted on it."""

    def __init__(self, bin_dir: Path) -> None:
        super().__init__(bin_dir, failover_damping_period=0)
        self.volume = self.directory("volume")
        self._namespaces: dict[str, subprocess.Popen[bytes]] = {}

    def directory(self, *parts: str) -> Path:
        path = self.base.joinpath(*parts)
        path.mkdir(mode=0o700, exist_ok=True)
        own(path)
        return path

    def disk(self, name: str) -> Path:
        return self.directory(f"disk-{name}")

    def mount_point(self, name: str) -> Path:
        """Return the directory that the member sees at `volume` while no disk is mounted."""
        return self.directory(f"root-{name}")

    def mount(self, name: str, disk: Path | None = None) -> None:
        self.run_on(name, "mount", "--bind", disk or self.disk(name), self.volume)

    def unmount(self, name: str) -> None:
        self.run_on(name, "umount", "--lazy", self.volume)

    def make_read_only(self, name: str) -> None:
        self.run_on(name, "mount", "-o", "remount,bind,ro", self.volume)

    def list_in_fstab(self, name: str) -> None:
        """List `volume` in /etc/fstab. Only this member's mount namespace sees the entry."""
        fstab = self.base / f"fstab-{name}"
        fstab.write_text(f"/dev/sdb {self.volume} ext4 nofail 0 2\n")
        self.run_on(name, "mount", "--bind", fstab, "/etc/fstab")

    def set_tags(self, name: str, **tags: object) -> None:
        """Set the tags that the member has from its next start on."""
        self._tags = {**self._tags, name: tags}

    def wait_ended(self, name: str) -> None:
        self._managers[name].wait(LIMIT_S)

    def problems(self, name: str) -> set[str]:
        """Return the kinds of the problems that a member reports about itself."""
        members = self.get(name, "/pgregent/status")[1].get("members", [])
        return {p["kind"] for m in members if m["name"] == name for p in m["problems"]}

    def wait_problem(self, name: str, kind: str) -> None:
        until(f"{name} reports {kind}", lambda: kind in self.problems(name))

    def was_cloned(self, name: str) -> bool:
        return any((self.base / name).glob("data.aside-*"))

    def close(self) -> None:
        for holder in self._namespaces.values():
            holder.kill()
            holder.wait()
        super().close()

    def run_on(self, name: str, *command: str | Path) -> None:
        subprocess.run([*self._mounts(name), *command], check=True)

    def _mounts(self, name: str) -> list[str]:
        if name not in self._namespaces:
            holder = self._namespaces[name] = subprocess.Popen(["unshare", "-m", "sleep", "1h"])
            comm = Path(f"/proc/{holder.pid}/comm")
            until("the mount namespace", lambda: comm.read_text() == "sleep\n")
            self.mount(name, self.mount_point(name))
            self.mount(name)
        namespace = f"--mount=/proc/{self._namespaces[name].pid}/ns/mnt"
        return ["nsenter", namespace, f"--wd={os.getcwd()}"]
