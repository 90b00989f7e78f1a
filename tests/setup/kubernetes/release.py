"""Installs and operates a release of the Helm chart, and runs clients that write to it."""

import asyncio
import base64
import json
import re
import ssl
import subprocess
import time
from collections.abc import Generator, Mapping
from contextlib import closing, contextmanager
from dataclasses import dataclass, field
from http.client import HTTPSConnection
from pathlib import Path
from typing import Any

import psycopg
from psycopg.conninfo import make_conninfo

from pgregent.common.adapters import x509
from pgregent.common.client.statuses import Statuses, fetch_statuses
from pgregent.common.messages.json_format import write_answer
from pgregent.operations.drill.verdict import lost_or_repeated
from pgregent.operations.drill.writers import Pace
from pgregent.setup.kubernetes import authority
from tests.rigs.cluster.writers import CREATE, TABLE, Writers
from tests.rigs.waiting import until
from tests.setup.kubernetes import files
from tests.setup.kubernetes.cluster import SLOW_S, Cluster

CHART = Path(__file__).parents[3] / "deploy/helm/pgregent"
ONE_NODE = {
    "image": {"repository": files.REPOSITORY, "tag": files.TAG, "pullPolicy": "Never"},
    "antiAffinity": {"required": False},
    "resources": {"requests": {"cpu": "200m"}},
    "gate": {"resources": {"requests": {"cpu": "100m"}}},
    "jobs": {"resources": {"requests": {"cpu": "200m"}}},
}
"""The values that every installation here needs."""
NO_CERTIFICATE: dict[str, Any] = {"sslcert": "", "sslkey": ""}
"""The options that turn `Release.conninfo` into that of an ordinary client."""
ROWS = f"SELECT key FROM {TABLE} ORDER BY key"
_PACE = Pace(rate=15.0)
_APPLICATION = f"""
DROP ROLE IF EXISTS app; CREATE ROLE app LOGIN PASSWORD 'app'; ALTER TABLE {TABLE} OWNER TO app
"""


@dataclass(slots=True)
class Release:
    """One Helm release. `values` are those of its last installation or upgrade. Clients trust the
    CA that these values name, and the certificates in `other_roots`."""

    cluster: Cluster
    namespace: str
    name: str
    values: dict[str, Any] = field(default_factory=dict[str, Any])
    other_roots: str = ""
    chart: Path = CHART

    def helm(
        self, verb: str, values: Mapping[str, Any], *more: str
    ) -> subprocess.CompletedProcess[str]:
        """Run `helm VERB` with `more` options. `values` replace top-level keys of the last ones."""
        wanted = {**self.values, **values}
        base = self.cluster.directory / "values.json"
        base.write_text(json.dumps(ONE_NODE))
        options = ("--namespace", self.namespace, "--wait", "--timeout=240s", "-f", base, "-f", "-")
        done = self.cluster.run(
            "helm", verb, self.name, self.chart, *options, *more, text=json.dumps(wanted)
        )
        if done.returncode == 0:
            self.values = wanted
        return done

    def install(self, **values: Any) -> None:
        done = self.helm("install", values)
        assert done.returncode == 0, done.stderr
        assert "PodSecurity" not in done.stderr

    def upgrade(self, **values: Any) -> None:
        done = self.helm("upgrade", values)
        assert done.returncode == 0, done.stderr

    def roll_back(self, revision: int) -> subprocess.CompletedProcess[str]:
        options = ("--namespace", self.namespace, "--timeout=240s")
        return self.cluster.run("helm", "rollback", self.name, str(revision), *options)

    def refuse_rollback(self, revision: int) -> str:
        """Return Helm's output for a rollback that must fail, and change nothing. Helm leaves it
        pending, so end that as the manual says."""
        before = self.workloads()
        refused = self.roll_back(revision)
        assert (refused.returncode, self.workloads()) == (1, before)
        assert (self.roll_back(self.revision()).returncode, self.workloads()) == (0, before)
        return refused.stderr

    def revision(self) -> int:
        """Return the one that is deployed."""
        found = self.cluster.output("helm", "history", self.name, "-n", self.namespace, "-ojson")
        return max(one["revision"] for one in json.loads(found) if one["status"] == "deployed")

    def workloads(self) -> dict[str, Any]:
        """Return what a refused change must leave as it is."""
        apps = f"/apis/apps/v1/namespaces/{self.namespace}"
        paths = (f"{apps}/statefulsets/{self.name}", f"{apps}/deployments/{self.name}-gate")
        return {
            "specs": [self.cluster.get(path)["spec"] for path in paths],
            "files": self.get(f"configmaps/{self.name}-files")["data"],
            "pods": self.uids(),
        }

    @classmethod
    def in_new_namespace(cls, cluster: Cluster, namespace: str, name: str = "pg") -> Release:
        """Return a release that is not installed yet, and has volumes for three members."""
        cluster.create_namespace(namespace)
        cluster.create_volumes(3)
        return cls(cluster, namespace, name)

    @property
    def stanza(self) -> str:
        return re.findall(r"--stanza=(\S+)", self.query("SHOW archive_command")[0])[0]

    def claim_uids(self) -> dict[str, str]:
        """Return the members' claims, without those that are being deleted."""
        found = (claim["metadata"] for claim in self.get("persistentvolumeclaims")["items"])
        own = (one for one in found if one["name"].startswith("data-"))
        return {one["name"]: one["uid"] for one in own if "deletionTimestamp" not in one}

    def wait_for_job(self, component: str) -> None:
        """Wait until only one Job of this component is left, and it has succeeded."""

        def look() -> bool:
            path = f"/apis/batch/v1/namespaces/{self.namespace}/jobs?{self._selector(component)}"
            jobs = [job["status"] for job in self.cluster.get(path)["items"]]
            assert not any(job.get("failed") for job in jobs), f"the Job {component} has failed"
            return [job.get("succeeded") for job in jobs] == [1]

        until(f"the Job {component} succeeds", look, timeout=SLOW_S)

    def uninstall(self) -> None:
        self.cluster.output("helm", "uninstall", self.name, "--namespace", self.namespace)
        # While a pod refers to an immutable Secret, kubelet gives its old content to new pods.
        until("the pods are gone", lambda: not (self.pods() or self.pods("gate")), timeout=SLOW_S)

    def kubectl(self, *arguments: str) -> str:
        return self.cluster.output("kubectl", "--namespace", self.namespace, *arguments)

    def pgregent(self, *arguments: str) -> str:
        """Run a command in the first member's pod."""
        pod = f"{self.name}-0"
        return self.kubectl("exec", pod, "--", "pgregent", *arguments)

    def get(self, path: str) -> Any:
        return self.cluster.get(f"/api/v1/namespaces/{self.namespace}/{path}")

    def pods(self, component: str = "member") -> dict[str, Any]:
        found = self.get(f"pods?{self._selector(component)}")
        return {pod["metadata"]["name"]: pod for pod in found["items"]}

    def _selector(self, component: str) -> str:
        label = "app.kubernetes.io"
        return f"labelSelector={label}/instance={self.name},{label}/component={component}"

    def uids(self, component: str = "member") -> dict[str, str]:
        return {name: pod["metadata"]["uid"] for name, pod in self.pods(component).items()}

    def delete_pods(self, *names: str) -> None:
        """Delete members' pods, and wait until they are gone. kubectl 1.34 cannot do the waiting,
        because it may wait forever for the new pod of the same name."""
        old = {uid for name, uid in self.uids().items() if name in names}
        self.kubectl("delete", "pod", "--wait=false", *names)
        until("the pods are gone", lambda: old.isdisjoint(self.uids().values()), timeout=SLOW_S)

    def secret(self, name: str, key: str) -> str:
        """Return a value from one of the release's Secrets. `name` is "passwords" or "ca"."""
        given = self.values.get("tls" if name == "ca" else name, {}).get("existingSecret")
        data = self.get(f"secrets/{given or f'{self.name}-{name}'}")["data"]
        return base64.b64decode(data[key]).decode()

    def data(self, suffix: str) -> dict[str, str]:
        """Return the content of a Secret whose name begins with the release's."""
        found = self.get(f"secrets/{self.name}-{suffix}")["data"]
        return {key: base64.b64decode(text).decode() for key, text in found.items()}

    def write_secret(self, name: str, data: Mapping[str, str]) -> None:
        """Create a Secret, or change some of its keys."""
        old = self.get(f"secrets/{name}").get("data", {})
        new = {key: base64.b64encode(text.encode()).decode() for key, text in data.items()}
        secret = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": name}}
        apply = ("apply", "--server-side", "--force-conflicts", "-n", self.namespace, "-f", "-")
        self.cluster.output("kubectl", *apply, text=json.dumps({**secret, "data": old | new}))

    def claims(self) -> list[str]:
        """Return the size that each member's claim requests."""
        claims = (self.get(f"persistentvolumeclaims/data-{name}") for name in self.pods())
        return [claim["spec"]["resources"]["requests"]["storage"] for claim in claims]

    def agents(self) -> tuple[dict[str, tuple[str, int]], ssl.SSLContext]:
        """Return the agents' addresses, and the context that verifies them."""
        addresses = {name: pod["status"].get("podIP") for name, pod in self.pods().items()}
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        tls.load_verify_locations(cadata=self.data("active-client")["ca.crt"])
        return {name: (address, 8008) for name, address in addresses.items() if address}, tls

    def post(self, path: str, user: str, password: str) -> list[int]:
        """Send a POST request with this login to every agent, and return the status codes."""
        (agents, tls), codes = self.agents(), list[int]()
        login = base64.b64encode(f"{user}:{password}".encode()).decode()
        for host, port in agents.values():
            with closing(HTTPSConnection(host, port, timeout=30, context=tls)) as connection:
                connection.request("POST", path, headers={"Authorization": f"Basic {login}"})
                codes.append(connection.getresponse().status)
        return codes

    def statuses(self) -> Statuses:
        return asyncio.run(fetch_statuses(*self.agents()))

    def healthy(self) -> Mapping[str, Any]:
        """Wait until all members could take over, and return the primary's status as JSON."""

        def look() -> Mapping[str, Any] | None:
            pods, count = self.pods(), self.values.get("replicas", 3)
            if len(pods) != count or not all(map(_is_ready, pods.values())):
                return None
            statuses = self.statuses()
            status = statuses.by_node.get(statuses.primary or "")
            if statuses.unreachable or status is None or not status.serving:
                return None
            sync_sets = status.register.sync_sets
            states = [m.state for m in status.members if m.role == "quorum_standby"]
            is_redundant = len(sync_sets) == 1 and states == ["streaming"] * (count - 1)
            return write_answer(status) if is_redundant else None

        return until("the cluster is healthy", look, timeout=SLOW_S, every=0.4)

    def conninfo(self, service: str = "rw") -> str:
        """Return a connection string that goes through the Service, and verifies the
        certificate. It logs in as the superuser, with a certificate like a member's."""
        ca = self.cluster.directory / f"{self.namespace}-{self.name}.crt"
        ca.write_text(self.secret("ca", "ca.crt") + self.other_roots)
        return make_conninfo(
            host=f"{self.name}-{service}.{self.namespace}.svc",
            hostaddr=self.get(f"services/{self.name}-{service}")["spec"]["clusterIP"],
            user="postgres",
            password=self.secret("passwords", "superuser"),
            sslmode="verify-full",
            sslrootcert=str(ca),
            gssencmode="disable",
            connect_timeout=20,
            **self._client_certificate(),
        )

    def _client_certificate(self) -> dict[str, str]:
        """Return libpq's options for a certificate from the members' present CA."""
        ca = {**self.data("active-ca"), "ca.crt": self.data("active-client")["ca.crt"]}
        file = self.cluster.directory / f"{self.namespace}-{self.name}-client.pem"
        if not (file.exists() and file.read_text().endswith(ca["tls.crt"])):
            key, request = x509.new_request("CN=test")
            issuer = {name: text.encode() for name, text in ca.items()}
            chain = authority.sign(issuer, request.encode(), b"")
            file.touch(mode=0o600)
            file.write_text(key + chain.decode())
        return {"sslcert": str(file), "sslkey": str(file)}

    def query(self, sql: str, service: str = "rw") -> list[Any]:
        """Run a statement, and return the first column. A refused connection is retried, because
        kube-proxy may not route to a new Service yet."""
        conninfo = self.conninfo(service)

        def connect() -> psycopg.Connection | None:
            try:
                return psycopg.connect(conninfo, autocommit=True)
            except psycopg.OperationalError as error:
                if "Connection refused" not in str(error):
                    raise
                return None

        with until("the Service has a gate", connect) as connection:
            cursor = connection.execute(sql.encode())
            return [row[0] for row in cursor] if cursor.description else []

    @contextmanager
    def checked_writes(self, pace: Pace = _PACE) -> Generator[Writers]:
        """Write before, during and after the block, then check that no commit is lost."""
        self.healthy()
        self.query(f"DROP TABLE IF EXISTS {TABLE}; {CREATE}")
        self.query(_APPLICATION)
        login = {"user": "app", "password": "app", "dbname": "postgres", **NO_CERTIFICATE}
        conninfo = make_conninfo(self.conninfo(), **login)
        with Writers(conninfo, through_entry=2, pace=pace) as writers:
            wait_for_commits(writers)
            yield writers
            self.healthy()
            wait_for_commits(writers)
        assert lost_or_repeated(writers.history, self.query(f"SELECT key FROM {TABLE}")) == []


def wait_for_commits(writers: Writers, after: float = 0.0) -> None:
    """Wait for commits that begin `after` seconds from now, or later."""
    moment = time.monotonic() + after
    until("commits are acknowledged", lambda: writers.acknowledged_since(moment) >= 5)


def _is_ready(pod: Any) -> bool:
    conditions = {c["type"]: c["status"] for c in pod["status"].get("conditions", ())}
    return conditions.get("Ready") == "True" and "deletionTimestamp" not in pod["metadata"]
