"""Runs shop.py on the first node, in the manual's pod. Half of its sessions go through the sidecar
with the driver's defaults, and half through the Service with the Secret's key `libpq`."""

import secrets
import time
from collections.abc import Generator, Iterable
from contextlib import contextmanager
from dataclasses import dataclass
from itertools import pairwise
from pathlib import Path
from typing import Any, TextIO

import psycopg

from tests.rigs.waiting import until
from tests.setup.kubernetes import manual
from tests.setup.kubernetes.cluster import SLOW_S
from tests.setup.kubernetes.release import Release

PATHS = ("sidecar", "service")
_SECRET_KEY = "libpq"


@dataclass(frozen=True, slots=True, kw_only=True)
class Commit:
    session: str
    key: str
    time: float


class Application:
    """Reads the container's `log`, because polling with kubectl would load the machine."""

    def __init__(self, sessions: Iterable[str], log: TextIO) -> None:
        self._sessions = set(sessions)
        self._log = log

    def commits(self) -> list[Commit]:
        self._log.seek(0)
        lines = (line.split() for line in self._log if line.endswith("\n"))
        printed = (words[3:] for words in lines if words[1] == "stdout")
        return [Commit(session=name, key=key, time=float(at)) for name, key, at in printed]

    def wait_for_commits(self) -> None:
        """Wait until every session has made new commits. The first one may have begun earlier."""
        moment = time.monotonic()

        def silent() -> list[str]:
            new = [commit.session for commit in self.commits() if commit.time > moment]
            return sorted(session for session in self._sessions if new.count(session) < 2)

        try:
            until("all sessions commit", lambda: not silent(), timeout=SLOW_S, every=0.4)
        except AssertionError as error:
            raise AssertionError(f"{error}: not {silent()}") from None

    def pauses(self, path: str) -> list[float]:
        """Return the longest time between two commits for each session of this path, sorted."""
        commits = self.commits()
        own = (session for session in self._sessions if session.startswith(path))
        times = ([commit.time for commit in commits if commit.session == one] for one in own)
        return sorted(round(max(b - a for a, b in pairwise(one)), 1) for one in times)


@contextmanager
def running(pg: Release, *, sessions: int, roots: str = "") -> Generator[Application]:
    """Write with so many sessions on each path before, during and after the block. Then stop the
    pod, and check that no commit is lost. `roots` replace those of the application's Secret."""
    name = f"shop-{secrets.token_hex(2)}"
    names = [f"{path}-{number}" for path in PATHS for number in range(sessions)]
    metadata = {"name": name, "namespace": pg.namespace}
    spec = _pod(pg, names, roots)
    pg.cluster.create({"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec})
    logs = f"log/pods/{pg.namespace}_{name}_*/shop/0.log"
    [file] = until("the pod runs", lambda: list(pg.cluster.directory.glob(logs)), timeout=SLOW_S)
    with file.open() as log:
        shop = Application(names, log)
        shop.wait_for_commits()
        yield shop
        shop.wait_for_commits()
        [gate] = pg.get(f"pods/{name}")["status"]["initContainerStatuses"]
        assert gate["restartCount"] == 0
        pg.kubectl("delete", "pod", name)
        commits = shop.commits()
    assert "last" in {commit.session for commit in commits}, "the sidecar has stopped too early"
    assert {commit.key for commit in commits} <= _stored_keys(pg)


def _pod(pg: Release, sessions: list[str], roots: str) -> dict[str, Any]:
    spec = manual.pod_with_sidecar(pg)
    [gate] = spec["initContainers"]
    [shop] = spec["containers"]
    source = Path(__file__).with_name("shop.py").read_text()
    shop["command"] = ["python", "-c", source, *sessions]
    shop["securityContext"] = gate["securityContext"]
    reference = {"name": f"{pg.name}-user-shop", "key": _SECRET_KEY}
    shop["env"].append({"name": "SERVICE", "valueFrom": {"secretKeyRef": reference}})
    if roots:
        pg.write_secret("own-roots", {"ca.crt": roots})
        [volume] = (volume for volume in spec["volumes"] if volume["name"] == "database-ca")
        volume["secret"]["secretName"] = "own-roots"
    return {**spec, "nodeName": "node", "restartPolicy": "Never"}


def _stored_keys(pg: Release) -> set[str]:
    with psycopg.connect(pg.conninfo(), dbname="shop") as connection:
        return {key for (key,) in connection.execute("SELECT key FROM orders")}
