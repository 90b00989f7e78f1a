"""A Helm release of the chart, as its Jobs see it: the members' pods and their agents."""

import time
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import TypeVar

from pgregent.api.client import Status
from pgregent.cli.agent_requests import Steps
from pgregent.cli.kubernetes.api_server import ApiServer, Object
from pgregent.cli.kubernetes.credentials import AGENT_PORT, Credentials
from pgregent.cli.target import Target, poll_agents
from pgregent.core.errors import Unavailable

T = TypeVar("T")
_POLL_S = 0.5


@dataclass(frozen=True, slots=True)
class Pod:
    """A member's pod. `revision` names the version of the StatefulSet's template that it has."""

    uid: str
    revision: str
    ready: bool
    deleted: bool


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
        if not (status["serving"] or status["standby_leader"]):
            raise Unavailable("primary", status["why"])
        return status


class Release:
    """`timeout` limits each wait, in seconds."""

    def __init__(self, name: str, credentials: Credentials, timeout: float) -> None:
        """Raises Refused."""
        self.name, self.timeout = name, timeout
        self.api = ApiServer()
        self.steps = Steps()
        self._credentials, self._tls = credentials, credentials.tls()

    def members(self) -> Members:
        """Raises Unavailable."""
        labels = {"name": "pgregent", "instance": self.name, "component": "member"}
        selector = ",".join(f"app.kubernetes.io/{key}={value}" for key, value in labels.items())
        found = {pod["metadata"]["name"]: pod for pod in self.api.pods(selector)}
        addresses = {name: pod["status"].get("podIP") for name, pod in found.items()}
        agents = {name: (address, AGENT_PORT) for name, address in addresses.items() if address}
        directory, secret = self._credentials.directory, self._credentials.secret
        target = Target(self.name, directory, agents, secret, tls=self._tls)
        statuses = poll_agents(target)
        leader = statuses.standby_leader or statuses.primary or ""
        return Members({n: _pod(pod) for n, pod in found.items()}, target, statuses.by_node, leader)

    def wait_for(self, attempt: Callable[[Members], T]) -> T:
        """Repeat `attempt` while it raises Unavailable, and print why. Raises Unavailable."""
        deadline = time.monotonic() + self.timeout
        while True:
            try:
                return attempt(self.members())
            except Unavailable as error:
                if time.monotonic() > deadline:
                    why = f"gave up after {self.timeout:g} s: {error}"
                    raise Unavailable(self.name, why) from None
                self.steps.show(f"waiting: {error}")
            time.sleep(_POLL_S)


def _pod(pod: Object) -> Pod:
    metadata, conditions = pod["metadata"], pod["status"].get("conditions", ())
    return Pod(
        metadata["uid"],
        metadata["labels"].get("controller-revision-hash", ""),
        ready=any((c["type"], c["status"]) == ("Ready", "True") for c in conditions),
        deleted="deletionTimestamp" in metadata,
    )
