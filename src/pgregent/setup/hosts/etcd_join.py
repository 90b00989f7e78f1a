"""Registers an etcd server that has no data with the servers that already run.

etcd does not let a server that has lost its data start again under its old member ID.
"""

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

from pgregent.common.utilities.atomic_files import list_dir, remove_file, write_file
from pgregent.common.utilities.attempts import attempts
from pgregent.core.errors import Unavailable
from pgregent.setup.hosts import other_hosts
from pgregent.setup.hosts.services import ETC, ETCD_PORT

JOIN_FILE = ETC / "etcd-join.env"
"""Overrides etcd.env until the server has joined."""
_REQUEST_S = 10.0
_WAIT_S = 30.0
_REMEDY = (
    "The other servers must run and have a majority; see docs/operations.md#replace-a-host, then "
    "repeat this command"
)
_NOT_YET = "unhealthy cluster"
"""etcd changes its members only when they have been connected for 5 s."""


@dataclass(frozen=True, slots=True, kw_only=True)
class _Member:
    id: str
    name: str
    """Empty for one that was added, until it starts."""
    url: str
    has_started: bool


class Server:
    """This host's server, as `env`, the text of etcd.env, describes it."""

    def __init__(self, env: str, folder: Path) -> None:
        pairs = (line.partition("=") for line in env.splitlines())
        values = {key.strip(): value.strip(" \"'") for key, _, value in pairs}
        self.name = values.get("ETCD_NAME", "")
        self._url = values.get("ETCD_INITIAL_ADVERTISE_PEER_URLS", "")
        listed = values.get("ETCD_INITIAL_CLUSTER", "").split(",")
        self._others = {one.partition("=")[2] for one in listed} - {self._url}
        self._wal = Path(values.get("ETCD_WAL_DIR") or f"{values.get('ETCD_DATA_DIR')}/member/wal")
        self._folder = folder

    def has_data(self) -> bool:
        return bool(list_dir(self._wal, "*.wal"))

    def plan_join(self) -> tuple[str, Callable[[], None]] | None:
        """Return what has to be done before the server starts, and a function that does it. Return
        None if the server has data, or is one of a new cluster. Raises Unavailable."""
        if self.has_data() or (peer := self._find_peer()) is None:
            return None
        members = self._members(peer)
        if any(m.url == self._url and m.name and not m.has_started for m in members):
            return None
        old = self._replaced(members)
        names = ", ".join(member.name or member.url for member in old)
        text = f"register {self.name} as a new etcd server" + f", in place of {names}" * bool(old)
        return text, lambda: self._register(peer, old)

    def register(self) -> None:
        """Make the next start join the running servers, or raise Unavailable."""
        if (peer := self._find_peer()) is None:
            raise Unavailable("etcd", f"no other server answers. {_REMEDY}")
        self._register(peer, self._replaced(self._members(peer)))

    def _find_peer(self) -> other_hosts.Server | None:
        """Find a server that answers, best one with a majority: others may predate a rebuild."""
        others = [*map(_server_at, sorted(self._others))]
        if found := other_hosts.serving(others, self._folder):
            return found[0]
        answers = other_hosts.ask(others, lambda one: self._post(one, "list", {}))
        return next((one for one in others if answers[one] is not None), None)

    def _replaced(self, members: list[_Member]) -> list[_Member]:
        if own := [member for member in members if member.url == self._url]:
            return own if own[0].has_started else []
        # This host takes the place of a server that cluster.yml no longer lists.
        unlisted = (member for member in members if member.url not in self._others)
        return [member for member in unlisted if not other_hosts.listens(_server_at(member.url))]

    def _register(self, peer: other_hosts.Server, old: list[_Member]) -> None:
        for member in old:
            self._members(peer, "remove", ID=member.id)
        members = self._members(peer)
        if self._url not in {member.url for member in members}:
            members = self._members(peer, "add", peerURLs=[self._url])
        servers = (f"{self.name if m.url == self._url else m.name}={m.url}" for m in members)
        text = f"ETCD_INITIAL_CLUSTER_STATE=existing\nETCD_INITIAL_CLUSTER={','.join(servers)}\n"
        write_file(JOIN_FILE, text)

    def wait_joined(self) -> None:
        """Wait until this server serves with the others. Raises Unavailable."""
        others = [*map(_server_at, self._others)]
        other_hosts.wait_serving(_server_at(self._url), others, self._folder)
        remove_file(JOIN_FILE)

    def _members(
        self, peer: other_hosts.Server, action: str = "list", **body: object
    ) -> list[_Member]:
        """Return the members after the action. Raises Unavailable."""
        reason = ""
        for _ in attempts(_WAIT_S, every=0.5):
            answer = self._post(peer, action, body) or {}
            if "members" in answer:
                return _parse(answer)
            if _NOT_YET not in (reason := answer.get("message", "no answer")):
                break
        raise Unavailable(str(peer), f"`member {action}` failed: {reason}. {_REMEDY}")

    def _post(self, peer: other_hosts.Server, action: str, body: object) -> dict[str, Any] | None:
        path = f"/v3/cluster/member/{action}"
        return other_hosts.request(peer, self._folder, path, body, _REQUEST_S)


def _server_at(url: str) -> other_hosts.Server:
    return other_hosts.Server(
        service=other_hosts.ETCD, address=urlsplit(url).hostname or "", port=ETCD_PORT
    )


def _parse(answer: Mapping[str, Any]) -> list[_Member]:
    return [
        _Member(
            id=one["ID"],
            name=one.get("name", ""),
            url=one["peerURLs"][0],
            has_started="clientURLs" in one,
        )
        for one in answer["members"]
    ]
