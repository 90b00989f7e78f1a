"""Two members with little memory and slow disks, under pgregent or Patroni."""

import os
import subprocess
from collections.abc import Mapping, Sequence
from pathlib import Path

from bench.damping import NO_DAMPING
from bench.timeout import SHORT_TIMEOUT
from pgregent.common.utilities.control_groups import directories
from tests.rigs.cluster.configured import ConfiguredCluster
from tests.rigs.places import DISK
from tests.rigs.waiting import until

MEMORY = 1800 << 20
IOPS = 3000
SCALE = 150
"""pgbench's scale, for 2.3 GB."""
HOT = range(1, 7_000_000)
"""The accounts that the application reads: 1.1 GB with their index."""
_CONTROLLERS = ("memory", "blkio")
_GROUPS = Path("/sys/fs/cgroup")


def why_unavailable() -> str:
    if all(os.access(_GROUPS / controller / "tasks", os.W_OK) for controller in _CONTROLLERS):
        return ""
    return "limiting memory and reads needs root and control groups of version 1"


class LimitedCluster(ConfiguredCluster):
    def __init__(self, bin_dir: Path, tool: str) -> None:
        parameters = {"shared_buffers": "128MB", "max_slot_wal_keep_size": "-1"}
        postgresql = {"parameters": parameters, "use_pg_rewind": True}
        dynamic = {"synchronous_mode": True, "postgresql": postgresql, **NO_DAMPING}
        dynamic |= SHORT_TIMEOUT
        super().__init__(bin_dir, ("n1", "n2"), dynamic, dcs="etcd", parent=DISK)
        self.tool = tool

    def group(self, name: str, controller: str) -> Path:
        own = directories(_GROUPS, Path("/proc/self/cgroup").read_bytes(), controller)[0]
        return Path(own, f"{self.base.name}-{name}")

    def _set_up(self) -> None:
        super()._set_up()
        number = self.base.stat().st_dev
        device = Path(f"/sys/dev/block/{os.major(number)}:{os.minor(number)}").resolve()
        disk = (device.parent if (device / "partition").exists() else device) / "dev"
        for name in self.names:
            memory, blkio = (self.group(name, controller) for controller in _CONTROLLERS)
            memory.mkdir()
            blkio.mkdir()
            (memory / "memory.limit_in_bytes").write_text(str(MEMORY))
            limit = f"{disk.read_text().strip()} {IOPS}"
            (blkio / "blkio.throttle.read_iops_device").write_text(limit)
        self.boot("n1")
        self.wait_passing("/primary", "n1")
        pgbench = (self.bin_dir / "pgbench", "-i", f"--scale={SCALE}", self.direct("n1"))
        subprocess.run(pgbench, check=True, capture_output=True)
        self.sql("n1", "VACUUM ANALYZE")
        self.boot("n2")
        self.settle()
        for name in self.names:
            self.empty_cache(name)
        self.read("n1", HOT)

    def close(self) -> None:
        super().close()
        for group in (self.group(name, one) for name in self.names for one in _CONTROLLERS):
            if group.exists():
                until("an empty group", lambda g=group: g.rmdir() or True, ignoring=OSError)

    def _launch(
        self, name: str, log_name: str, command: Sequence[str], variables: Mapping[str, str]
    ) -> None:
        enter = "".join(f"echo $$ > {self.group(name, c)}/cgroup.procs; " for c in _CONTROLLERS)
        limited = ["sh", "-ec", enter + 'exec "$@"', "sh", *command]
        super()._launch(name, log_name, limited, variables)

    def boot(self, name: str) -> None:
        (self.start_patroni if self.tool == "Patroni" else self.start)(name)

    def settle(self) -> tuple[str, str]:
        """Return the primary and its standby, once that could take over."""
        return self.wait_passing("/primary"), self.wait_passing("/sync", timeout=300)

    def empty_cache(self, name: str) -> None:
        os.sync()
        for path in self.members[name].data_dir.glob("base/*/*"):
            with path.open("rb") as file:
                os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)

    def read(self, name: str, accounts: range) -> None:
        where = f"aid BETWEEN {accounts.start} AND {accounts.stop}"
        for _ in range(2):
            query = f"SELECT sum(abalance) FROM pgbench_accounts WHERE {where}"
            self.sql(name, f"SET enable_seqscan = off; {query}")

    def disk_reads(self, name: str) -> int:
        lines = (self.group(name, "blkio") / "blkio.throttle.io_serviced").read_text().splitlines()
        return sum(int(line.split()[-1]) for line in lines if " Read " in line)

    def set_warmup(self, **settings: object) -> None:
        assert self.patch(self.wait_passing("/primary"), "/config", {"warmup": settings}) == 200

    def switch_over(self, primary: str, standby: str) -> None:
        if self.tool == "Patroni":
            self.post(primary, "/switchover", {"leader": primary, "candidate": standby})
        else:
            done = self.cli("switchover", "--force", timeout=300)
            assert done.code == 0, done.message
