"""The commands that the benchmark runs, and why it leaves out the others."""

from collections.abc import Iterator
from dataclasses import dataclass

import click

from pgregent.cli.main import main


@dataclass(frozen=True, slots=True)
class Command:
    """`options` may name {file}, {files}, {primary}, {standby}, {new_bin_dir} and {report}.
    `succeeds_with` has the exit codes of a command that has done its work."""

    name: str
    options: str = "-c {file}"
    title: str = ""
    succeeds_with: tuple[int, ...] = (0,)

    @property
    def label(self) -> str:
        return self.title or self.name


UPGRADE_CHECK = Command("upgrade", "-c {file} --to {new_bin_dir} --check", "upgrade --check")
"""This runs before the tables and the slots exist, because both can prevent an upgrade."""

WITH_WORKING_ARCHIVE = (
    Command("backup run"),
    Command("backup test"),
    Command("restore", "-c {file} --check", "restore --check"),
    Command("claim-archive", "-c {file} --force"),
    Command("reinit", "-c {file} --wait --force {standby}"),
)
"""These run once, before WAL files are made to wait."""

READING = (
    Command("list"),
    Command("topology"),
    Command("top"),
    Command("why"),
    Command("doctor", succeeds_with=(0, 1, 2)),
    Command("report", "-c {file} --output {report}"),
    Command("ps", ""),
    Command("dsn"),
    Command("history"),
    Command("show-config"),
    Command("disks"),
    Command("backup list", succeeds_with=(0, 1)),
    Command("config check", "{files}"),
    Command("agent", "--check {file}", "agent --check"),
    Command("haproxy config", "{files}"),
    Command("pgbouncer config", "{files}"),
)
"""These change nothing, and run in each round."""

CHANGING = (
    Command("pause", "-c {file} --wait"),
    Command("resume", "-c {file} --wait"),
    Command("edit-config", "-c {file} --pg work_mem=5MB --force"),
    Command("reload", "-c {file} --force"),
    Command("equalize", "-c {file} --force"),
    Command("flush", "-c {file} --force restart"),
    Command("restart", "-c {file} --force"),
    Command("agent-restart", "{primary}"),
    Command("switchover", "-c {file} --force"),
    Command("failover", "-c {file} --candidate {standby} --force"),
)
"""These run once, and last."""

TIMED = (UPGRADE_CHECK, *WITH_WORKING_ARCHIVE, *READING, *CHANGING)

LEFT_OUT = {
    "runs until it is stopped": ("up", "gate", "haproxy watch", "pgbouncer watch"),
    "needs hosts with systemd": ("init", "install", "dcs rebuild", "dcs rejoin"),
    "needs Kubernetes": (
        "kubernetes backup",
        "kubernetes check-image",
        "kubernetes gate",
        "kubernetes grow",
        "kubernetes prepare",
        "kubernetes site",
        "kubernetes update",
    ),
    "needs a second cluster": ("promote-cluster", "demote-cluster", "switch-cluster"),
    "needs a server of Patroni, or a plain one": ("adopt", "release"),
    "needs a lost member or a lost DCS": ("remove", "dcs restore"),
    "needs a report of lost data": ("clear-reports",),
    "takes as long as the faults that it injects": ("drill",),
    "copies one WAL file, for clusters without pgBackRest": (
        "wal-archive fetch",
        "wal-archive push",
    ),
}


def all_commands(group: click.Group = main) -> Iterator[str]:
    """Yield the name of each command of `pgregent`."""
    context = click.Context(group)
    for name in group.list_commands(context):
        command = group.get_command(context, name)
        if isinstance(command, click.Group):
            yield from (f"{name} {inner}" for inner in all_commands(command))
        else:
            yield name
