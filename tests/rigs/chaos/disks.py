"""Gives each node its own file system in an image file, which a fault can fill or freeze."""

import os
import shutil
import subprocess
import tempfile
from pathlib import Path

from tests.rigs.chaos.net import PREFIX, run

MEGABYTE = 1 << 20
_SIZE = 3000 * MEGABYTE
_FILLER = "filler"


class Disk:
    """An ext4 file system on a loop device, mounted at `place`."""

    def __init__(self, image: Path, place: Path) -> None:
        self.place = place
        self._image = image

    def mount(self) -> None:
        """Create an empty file system, and mount it."""
        self.place.mkdir(parents=True)
        with self._image.open("wb") as file:
            file.truncate(_SIZE)
        run("mkfs.ext4", "-q", "-F", "-m", "0", "-E", "lazy_itable_init=1", str(self._image))
        run("mount", "-o", "loop,noatime", str(self._image), str(self.place))

    def free_bytes(self) -> int:
        """Return the number of bytes that can still be written."""
        found = os.statvfs(self.place)
        return found.f_bavail * found.f_frsize

    def fill(self) -> None:
        """Use up the free space with a filler file."""
        with (self.place / _FILLER).open("ab") as file:
            start, step = file.tell(), self.free_bytes()
            while step >= 4096:
                try:
                    os.posix_fallocate(file.fileno(), start, step)
                    start += step
                except OSError:
                    step //= 2

    def empty(self) -> None:
        """Delete the filler file, which frees its space."""
        (self.place / _FILLER).unlink(missing_ok=True)

    def freeze(self) -> None:
        """Block all further writes. Return once the earlier writes are on the disk."""
        run("fsfreeze", "--freeze", str(self.place))

    def thaw(self) -> None:
        """Unblock the writes that `freeze` has blocked."""
        run("fsfreeze", "--unfreeze", str(self.place))


def mounts_below(base: Path) -> list[str]:
    """Return the mount points below a directory."""
    lines = Path("/proc/mounts").read_text().splitlines()
    places = (line.split()[1] for line in lines)
    return [place for place in places if place.startswith(f"{base}/")]


def thaw_below(base: Path) -> None:
    """Unfreeze every frozen file system that is mounted below `base`."""
    for place in mounts_below(base):
        subprocess.run(["fsfreeze", "--unfreeze", place], capture_output=True, check=False)


def make_base() -> Path:
    """Return a new directory that PostgreSQL's user can reach, with this run's pid in its name."""
    base = Path(tempfile.mkdtemp(prefix=f"{PREFIX}-{os.getpid()}-"))
    base.chmod(0o755)
    return base


def remove_base(base: Path) -> None:
    """Unmount everything below `base`, and remove the directory. No process may still use it."""
    thaw_below(base)
    for place in mounts_below(base):
        run("umount", place)
    shutil.rmtree(base)
