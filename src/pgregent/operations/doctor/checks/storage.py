"""Checks the archive, the slots and the disks."""

from collections.abc import Iterator

from pgregent.common.utilities.sizes import format_size
from pgregent.member.health.finding_kinds import CRITICAL
from pgregent.member.health.findings import Finding, finding
from pgregent.member.health.live import MAX_LAG
from pgregent.operations.doctor.facts import Cluster
from pgregent.operations.standby_cluster.decisions.rehearsal import isolated_promotion

MAX_UNARCHIVED_FOR = 300.0
"""Seconds that WAL may wait to be archived before a warning. alerts.yml has the same value."""
MIN_FREE = 0.2
"""The share of a disk or of the DCS's quota that should be free. alerts.yml has the same value."""
CRITICAL_FREE = 0.05


def check_archive(cluster: Cluster) -> Iterator[Finding]:
    servers = cluster.servers()
    off = [name for name, server in servers.items() if server.settings["archive_mode"] == "off"]
    if off and len(off) == len(servers):
        text = "WAL is not archived, so there is no point-in-time recovery"
        yield finding("no_archive", None, text)
        return
    is_rehearsal = isolated_promotion(cluster.register) is not None
    for name, server in servers.items():
        if name in off:
            text = "archive_mode is off only here, so a failover to this member would end archiving"
            yield finding("archive_discarded", name, text, remedy="set archive_mode on all members")
        elif server.discards_wal:
            text = "archive_command reports success even if the WAL is not archived"
            yield finding("archive_discarded", name, text)
        elif server.unarchived_for > MAX_UNARCHIVED_FOR and not is_rehearsal:
            text = (
                f"WAL has been waiting for the archive for {server.unarchived_for / 60:.0f} min "
                f"(files: {server.unarchived_files})"
            )
            yield finding("archive_backlog", name, text)


def check_slots(cluster: Cluster) -> Iterator[Finding]:
    servers = cluster.servers()
    leader = servers.get(cluster.leader or "")
    originals = {slot.name for slot in leader.slots} if leader is not None else set[str]()
    for name, server in servers.items():
        for slot in server.slots:
            if server is not leader and slot.name in originals:
                continue  # A copy is always inactive, and follows its original.
            size = format_size(slot.retained)
            if slot.wal_status == "lost":
                if not slot.logical:  # The agent reports a logical one as a problem.
                    text = f'WAL that slot "{slot.name}" needs has been removed'
                    yield finding("slot_invalidated", name, text)
            elif slot.wal_status == "unreserved":
                text = (
                    f'slot "{slot.name}" retains {size} of WAL, and the next checkpoint '
                    "will invalidate it (max_slot_wal_keep_size)"
                )
                yield finding("slot_retains_wal", name, text)
            elif not slot.active and slot.retained > MAX_LAG and not slot.of_archive:
                text = f'slot "{slot.name}" is inactive, and retains {size} of WAL'
                yield finding("slot_retains_wal", name, text)


def check_disks(cluster: Cluster) -> Iterator[Finding]:
    for name, facts in cluster.facts.items():
        for disk in facts.disks:
            if disk.free < MIN_FREE * disk.size:
                share = disk.free / disk.size
                text = (
                    f"the disk of {disk.directory} has only {format_size(disk.free)} "
                    f"free ({share:.0%})"
                )
                yield finding("disk_space", name, text, CRITICAL if share < CRITICAL_FREE else "")


def check_room_for_clones(cluster: Cluster) -> Iterator[Finding]:
    for name, probes in cluster.probes.items():
        for disk in probes.small_disks:
            verdict, needs = ("may", "up to ") if disk.is_estimate else ("would", "")
            text = (
                f"a clone {verdict} not fit on the disk of {disk.directory}: it needs {needs}"
                f"{format_size(disk.needed)}, and {format_size(disk.free)} are free"
            )
            remedy = (
                f"grow the disk, or run `pgregent reinit --in-place {name}` if this member ever "
                "needs a clone"
            )
            if disk.old_data:
                remedy = f"remove {', '.join(disk.old_data)} if you no longer need it; or {remedy}"
            yield finding("no_room_for_clone", name, text, remedy=remedy)
