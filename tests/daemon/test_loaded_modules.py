"""Tests that an ordinary agent on etcd does not load what it does not use."""

import subprocess
import sys

IN_USE = (
    "cli.main",
    "cli.agent",
    "daemon.main",
    "common.adapters.dcs.etcd.store",
    # The regular checks load these later.
    "operations.doctor.examine",
    "operations.doctor.gather",
    "operations.doctor.probes.run",
    "operations.doctor.public",
)
UNUSED_LIBRARIES = ("kazoo", "markdown_it", "rich", "sqlite3", "tarfile")
UNUSED = (
    "common.adapters.dcs.consul",
    "common.adapters.dcs.kubernetes",
    "common.adapters.dcs.zookeeper",
    "operations.backups.inventory",
    "operations.backups.restore.plan",
    "setup.kubernetes",
    "operations.report.member",
    "operations.standby_cluster.switch.endpoints",
    "operations.upgrade.check.job",
    "operations.web_page.operations",
)


def test_an_agent_on_etcd_loads_no_other_dcs_and_no_rare_operation() -> None:
    imports = ", ".join(f"pgregent.{name}" for name in IN_USE)
    program = f"import sys, {imports}; print(*sys.modules)"
    loaded = set(subprocess.check_output([sys.executable, "-c", program], text=True).split())
    assert "pgregent.core.step" in loaded
    assert not loaded & {*UNUSED_LIBRARIES, *(f"pgregent.{name}" for name in UNUSED)}
