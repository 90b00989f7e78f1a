"""Reads the findings that the agents export as metrics, and causes one that has to heal."""

import re
import urllib.request

from tests.rigs.cluster.configured import HOST
from tests.scenario.backups import PgBackRest
from tests.scenario.system import WITHIN_S, Cluster, System, say, wait_through_errors

INTERVALS = {"interval": 5, "probe_interval": 60}
"""The section `pgregent.doctor` of the members' files."""
_FINDING = re.compile(r"^pgregent_finding\{(.*)\} 1$", re.MULTILINE)
_LABEL = re.compile(r'(\w+)="([^"]*)"')
_ONLY_WHEN_NEEDED = {"full": "0 0 1 1 *"}


def warnings(cluster: Cluster) -> set[str]:
    """Return the kinds of the findings, other than notes, that any member exports."""
    kinds = set[str]()
    for port in cluster.rest.values():
        with urllib.request.urlopen(f"http://{HOST}:{port}/metrics", timeout=WITHIN_S) as answer:
            found = (dict(_LABEL.findall(one)) for one in _FINDING.findall(answer.read().decode()))
        kinds |= {labels["kind"] for labels in found if labels["severity"] != "note"}
    return kinds


def heal_archive_gap(system: System) -> None:
    """Delete a segment from the archive. The cluster has to report the gap, and with a schedule it
    has to take a backup that ends the report."""
    cluster, backups = system.active, system.backups
    assert isinstance(backups, PgBackRest)
    system.execute("INSERT INTO spaced VALUES ('before the gap')")
    ((segment,),) = system.execute("SELECT pg_walfile_name(pg_switch_wal() - 1)")
    wait_through_errors(f"the archive has {segment}", lambda: backups.has(segment))
    system.wait_replayed(*system.running())  # The standby cluster may read the archive.
    say(f"    {segment} is deleted")
    backups.delete(segment)
    wait_through_errors("the gap is reported", lambda: "archive_gap" in warnings(cluster))

    before = backups.newest_backup()
    cluster.use_schedule(_ONLY_WHEN_NEEDED)
    wait_through_errors("a new backup", lambda: backups.newest_backup() != before, 4 * WITHIN_S)
    wait_through_errors("the report ends", lambda: "archive_gap" not in warnings(cluster))
    cluster.use_schedule({})
    say(f"    the backup {backups.newest_backup()} has closed the gap")
    backups.restore_newest_from_now_on()
    system.backups_replaced += 1


def clear_reports(system: System) -> None:
    """Clear the reports of excused damage, if there are any. None may be left."""
    system.note_warnings()
    for codes in ((0, 2), (2,)):
        done = system.active.cli("clear-reports", "--force")
        assert done.code in codes, done.message
        system.cleared.update(re.findall(r"\[(\w+)\]$", done.out, re.MULTILINE))
    assert "no_change" in done.message, done.message
