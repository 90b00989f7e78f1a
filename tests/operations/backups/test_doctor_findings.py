"""`doctor` and the metrics tell a real pgBackRest repository without backups from one that cannot
be read."""

import json
import re
import subprocess
import time
import urllib.request
from pathlib import Path

import pytest

from tests.rigs.cluster.configured import PASSWORD, ConfiguredCluster
from tests.rigs.cluster.plain import as_servers_user, own
from tests.rigs.waiting import LIMIT_S, until

pytestmark = pytest.mark.needs("root", "pgbackrest", "etcd")


def expect(cluster: ConfiguredCluster, kind: str) -> float | None:
    """Wait until this is the only finding about backups. Return the time of the last backup, on
    which `doctor` and the metrics have to agree."""

    def report() -> dict:
        document = json.loads(cluster.cli("doctor", "-f", "json").out)
        kinds = [one["kind"] for one in document["findings"]]
        assert [one for one in kinds if re.search("backup|repository", one)] == [kind], document
        return document

    last = until(kind, report, ignoring=AssertionError)["backups"]["last_backup"]
    assert gauge(cluster, "last_backup_timestamp_seconds") == last
    return last


def gauge(cluster: ConfiguredCluster, name: str) -> float | None:
    with urllib.request.urlopen(f"{cluster.members['n1'].api_url}/metrics", timeout=LIMIT_S) as got:
        found = re.search(rf"(?m)^pgregent_{name}{{.*}} (\S+)$", got.read().decode())
    return float(found[1]) if found else None


def test_none_and_unknown_are_told_apart(bin_dir: Path) -> None:
    with ConfiguredCluster(bin_dir, ["n1"], dcs="etcd") as cluster:
        host, began = cluster.base / "n1", time.time()
        cluster.postgresql = {"parameters": {"unix_socket_directories": str(host)}}
        cluster.start().wait_passing("/primary")
        assert expect(cluster, "no_backup") == 0

        def configure(*parameters: str) -> None:
            done = cluster.cli("edit-config", "--force", *(f"--pg={one}" for one in parameters))
            assert done.code == 0, done.message

        configure("archive_mode=on", "archive_command=test -f %p")
        assert cluster.cli("restart", "--force").code == 0
        assert expect(cluster, "backup_unknown") is None

        (repository := host / "repository").mkdir()
        own(repository)
        (file := host / "pgbackrest.conf").write_text(
            f"[global]\nrepo1-path={repository}\nlock-path={host}\nlog-level-file=off\n"
            f"start-fast=y\ncompress-type=none\n[main]\npg1-path={host}/data\npg1-user=postgres\n"
            f"pg1-port={cluster.ports['n1']}\npg1-socket-path={host}\n"
        )
        call = ["pgbackrest", f"--config={file}", "--stanza=main"]
        tool = [*as_servers_user(), "env", f"PGPASSWORD={PASSWORD}", *call]
        subprocess.run([*tool, "stanza-create"], check=True)
        configure(f"archive_command={' '.join(call)} archive-push %p")
        assert expect(cluster, "no_backup") == 0

        subprocess.run([*tool, "backup"], check=True)
        assert began < (expect(cluster, "backup_untested") or 0)
        assert began < (gauge(cluster, "last_archived_timestamp_seconds") or 0)

        repository.chmod(0)
        assert expect(cluster, "repository_unreadable") is None
        assert gauge(cluster, "repository_unreadable") == 1
        repository.rename(host / "unmounted")
        assert expect(cluster, "repository_unreadable") is None

        file.write_text("[global]\nrepo1-cipher-pass s3cret\n")
        until("pgBackRest's error", lambda: "[029]" in cluster.cli("doctor").out)
        assert "s3cret" not in cluster.cli("doctor").out
        url = f"{cluster.members['n1'].api_url}/pgregent/doctor"

        def public() -> str:
            with urllib.request.urlopen(url, timeout=LIMIT_S) as got:
                return got.read().decode()

        # The agents share the facts of their regular checks for some seconds.
        until("the public report has the finding", lambda: "repository_unreadable" in public())
        assert "[029]" not in public()
