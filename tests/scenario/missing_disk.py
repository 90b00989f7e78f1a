"""Simulates a reboot of a member's host, after which its tablespace's disk is mounted late."""

import subprocess

from pgregent.core.types.problem_kinds import STORAGE_MISSING
from tests.scenario.hosts import directory
from tests.scenario.system import System, say, wait_through_errors


def reboot_without_disk(system: System, name: str) -> None:
    """Start a stopped member without its disk, and mount that later. Meanwhile the member must
    report the missing disk, and write nothing to the mount point."""
    cluster = system.cluster_of(name)
    host, machine = cluster.base / name, cluster.machine
    machine.unmounted.add(host)
    cluster.start(name)
    machine.unmounted.remove(host)
    wait_through_errors(
        f"{name} reports its missing disk",
        lambda: STORAGE_MISSING in cluster.warnings().get(name, ()),
    )
    if len(others := [other for other in system.running(cluster) if other != name]) > 1:
        wait_through_errors(
            f"a leader without {name}",
            lambda: any(cluster.get(other, "/leader")[0] == 200 for other in others),
        )
    assert cluster.node(name).postmaster is None, f"{name} runs without its disk"
    assert not any(directory(host / "mount-point").iterdir()), f"{name} wrote to the mount point"
    say(f"    the disk of {name} is mounted")
    enter = ["nsenter", "--mount", f"--target={cluster.node(name).agent}"]
    bind = ["mount", "--bind", host / "tablespace", machine.tablespace]
    subprocess.run([*enter, *bind], check=True)
