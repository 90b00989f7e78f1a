"""A Helm release of the chart, as its Jobs see it: the members' pods and their agents."""

import os
import pwd
import ssl
import time
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from functools import cached_property

from pgregent.common.adapters.peers.keys import derive_keys
from pgregent.common.messages.status import Status
from pgregent.common.ports.keyring import Secrets
from pgregent.core.errors import Refused, Unavailable
from pgregent.operations.client.output import Steps
from pgregent.operations.client.target import Target, poll_agents
from pgregent.setup.kubernetes.api_server import ApiServer, Object
from pgregent.setup.kubernetes.credentials import AGENT_PORT, Credentials

_POLL_S = 0.5
_MAIN_CONTAINERS = ("postgres", "gate")


class NoRetry(Unavailable):
    """A failure that `Release.retry` passes on."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Pod:
    """A pod. For a member, `revision` names the version of the StatefulSet's template."""

    uid: str
    revision: str
    ready: bool
    deleted: bool
    running: bool
    """Whether its main container runs."""
    address: str
    image: str = ""
    """The name of a member's image."""
    site_failure: str = ""
    """Why its init container could not find out its site."""


@dataclass(frozen=True, slots=True)
class Members:
    """The pods at one moment, and the answers of their agents, by name."""

    pods: Mapping[str, Pod]
    target: Target
    statuses: Mapping[str, Status | None]
    leader: str
    """The primary or standby leader according to the newest register; empty if there is none."""

    def leader_status(self) -> Status:
        """Return the status of the leader. Raises Unavailable unless it does its job."""
        status = self.statuses.get(self.leader)
        if status is None:
            why = f"{self.leader} does not answer" if self.leader else "no agent knows one"
            raise Unavailable("primary", why)
        if not (status.serving or status.standby_leader):
            raise Unavailable("primary", status.why)
        return status


class Release:
    """`timeout` limits each wait, in seconds."""

    def __init__(self, name: str, credentials: Credentials, timeout: float) -> None:
        """Prepare the access to the API server. Raises Refused."""
        self.name = name
        self.timeout = timeout
        self.api = ApiServer()
        self.steps = Steps()
        self.credentials = credentials

    @cached_property
    def _tls(self) -> ssl.SSLContext:
        return self.credentials.tls()

    def labels(self, component: str) -> dict[str, str]:
        labels = {"name": "pgregent", "instance": self.name, "component": component}
        return {f"app.kubernetes.io/{key}": value for key, value in labels.items()}

    def selector(self, component: str) -> str:
        return ",".join(f"{key}={value}" for key, value in self.labels(component).items())

    def pods(self, component: str) -> dict[str, Pod]:
        """Return the component's pods by name. Raises Unavailable."""
        return {p["metadata"]["name"]: _pod(p) for p in self.api.pods(self.selector(component))}

    def target(self) -> Target:
        """Return the agents at their pods' present addresses. Raises Unavailable."""
        return self._target_of(self.pods("member"))

    def _target_of(self, pods: Mapping[str, Pod]) -> Target:
        agents = {name: (pod.address, AGENT_PORT) for name, pod in pods.items() if pod.address}
        directory = self.credentials.directory
        return Target(
            scope=self.name,
            origin=directory,
            agents=agents,
            key=lambda: derive_keys(Secrets(scope=self.name, key=self.credentials.secret())),
            tls=self._tls,
        )

    def members(self) -> Members:
        """Ask the members' agents. Raises Unavailable, and Refused if one is too old."""
        pods = self.pods("member")
        target = self._target_of(pods)
        statuses = poll_agents(target)
        leader = statuses.leader or ""
        return Members(pods, target, statuses.by_node, leader)

    def wait_for[T](self, attempt: Callable[[Members], T]) -> T:
        """Like `retry`, with the members' present state for each attempt."""
        return self.retry(lambda: attempt(self.members()))

    def retry[T](self, attempt: Callable[[], T]) -> T:
        """Repeat `attempt` while it raises Unavailable, and print why. Raises Unavailable."""
        deadline = time.monotonic() + self.timeout
        while True:
            try:
                return attempt()
            except NoRetry:
                raise
            except Unavailable as error:
                if time.monotonic() > deadline:
                    why = f"gave up after {self.timeout:g} s: {error}"
                    raise Unavailable(self.name, why) from None
                self.steps.show(f"waiting: {error}")
            time.sleep(_POLL_S)


def check_user() -> None:
    """Refuse an image that lacks the pods' user, whose name initdb and pgBackRest need."""
    try:
        pwd.getpwuid(os.getuid())
    except KeyError:
        raise Refused(
            f"image.uid: the image has no user with the ID {os.getuid()}: set image.uid and "
            "image.gid to the IDs that `docker run --rm IMAGE id postgres` shows"
        ) from None


def require_no_site_failure(pods: Mapping[str, Pod]) -> None:
    """Raise Unavailable with the message of a pod that has no site. Kubelet lets it try again."""
    for name, pod in pods.items():
        if pod.site_failure and not pod.deleted:
            raise Unavailable(f"pod {name}", pod.site_failure)


def _pod(pod: Object) -> Pod:
    metadata = pod["metadata"]
    status = pod["status"]
    conditions = status.get("conditions", ())
    containers = status.get("containerStatuses", ())
    return Pod(
        uid=metadata["uid"],
        revision=metadata["labels"].get("controller-revision-hash", ""),
        ready=any((c["type"], c["status"]) == ("Ready", "True") for c in conditions),
        deleted="deletionTimestamp" in metadata,
        running=any("running" in c["state"] for c in containers if c["name"] in _MAIN_CONTAINERS),
        address=status.get("podIP", ""),
        image="".join(c["image"] for c in pod["spec"]["containers"] if c["name"] == "postgres"),
        site_failure=_site_failure(status),
    )


def _site_failure(status: Object) -> str:
    for container in status.get("initContainerStatuses", ()):
        ended = container["state"].get("terminated") or container["lastState"].get("terminated")
        if container["name"] == "site" and ended and ended["exitCode"]:
            return ended.get("message", "").strip()
    return ""
