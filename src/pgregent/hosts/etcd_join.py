"""Registers an etcd server that has no data with the servers that already run.

etcd does not let a server that has lost its data start again under its old member ID.
"""

import contextlib
import http.client
import json
import ssl
import time
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

from pgregent.adapters.attempts import attempts
from pgregent.adapters.postgres.atomic_files import remove_file, write_file
from pgregent.core.errors import Unavailable
from pgregent.hosts.other_hosts import ask
from pgregent.hosts.services import CA, ETC, ETCD_PORT

JOIN_FILE = ETC / "etcd-join.env"
"""Overrides etcd.env until the server has joined."""
_ASK_S, _CHANGE_S, _WAIT_S = 2.0, 10.0, 30.0
_NOT_YET = "unhealthy cluster"
"""etcd changes its members only when they have been connected for 5 s."""


@dataclass(frozen=True, slots=True)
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
        return any(self._wal.glob("*.wal"))

    def plan_join(self) -> tuple[str, Callable[[], None]] | None:
        """Return what has to be done before the server starts, and a function that does it. Return
        None if the server has data, or is one of a new cluster. Changes nothing."""
        if self.has_data():
            return None
        known = {url: found for url, found in ask(self._others, self._members).items() if found}
        if not known:
            return None
        peer, members = known.popitem()
        own = next((member for member in members if member.url == self._url), None)
        if own and own.name and not own.has_started:
            return None
        if own is None:
            # This host takes the place of a server that cluster.yml no longer lists.
            old = [m for m in members if m.url not in self._others and not self._members(m.url)]
        else:
            old = [own] if own.has_started else []
        names = ", ".join(member.name or member.url for member in old)
        text = f"register {self.name} as a new etcd server" + f", in place of {names}" * bool(old)
        return text, lambda: self._register(peer, old)

    def _register(self, peer: str, old: list[_Member]) -> None:
        for member in old:
            self._change(peer, "remove", {"ID": member.id})
        members = self._members(peer)
        if self._url not in {member.url for member in members}:
            members = _parse(self._change(peer, "add", {"peerURLs": [self._url]}))
        servers = (f"{self.name if m.url == self._url else m.name}={m.url}" for m in members)
        text = f"ETCD_INITIAL_CLUSTER_STATE=existing\nETCD_INITIAL_CLUSTER={','.join(servers)}\n"
        write_file(JOIN_FILE, text)

    def wait_joined(self) -> None:
        """Raises Unavailable."""
        if not any(self._members(self._url) for _ in attempts(_WAIT_S, every=0.2)):
            raise Unavailable(
                "pgregent-etcd",
                "it has not joined the other servers. See `journalctl -u pgregent-etcd` and their "
                "firewalls, then repeat this command",
            )
        remove_file(JOIN_FILE)

    def _members(self, url: str) -> list[_Member]:
        """Return the members that a server knows, or [] if it does not answer."""
        with contextlib.suppress(Unavailable):
            return _parse(self._post(url, "list", {}, _ASK_S))
        return []

    def _change(self, url: str, action: str, body: Mapping[str, object]) -> dict[str, Any]:
        deadline = time.monotonic() + _WAIT_S
        while True:
            try:
                return self._post(url, action, body, _CHANGE_S)
            except Unavailable as error:
                if _NOT_YET not in str(error) or time.monotonic() > deadline:
                    raise
            time.sleep(0.5)

    def _post(
        self, url: str, action: str, body: Mapping[str, object], timeout: float
    ) -> dict[str, Any]:
        host = urlsplit(url).hostname or ""
        try:
            tls = ssl.create_default_context(cafile=self._folder / CA)
            tls.load_cert_chain(self._folder / "etcd.pem")
            link = http.client.HTTPSConnection(host, ETCD_PORT, timeout=timeout, context=tls)
            with contextlib.closing(link):
                link.request("POST", f"/v3/cluster/member/{action}", json.dumps(body))
                response = link.getresponse()
                answer: dict[str, Any] = json.load(response)
            if response.status == 200:
                return answer
            reason = answer.get("message")
        except (OSError, ValueError, http.client.HTTPException) as error:
            reason = str(error)
        raise Unavailable(
            f"etcd on {host}",
            f"could not {action} a server: {reason}. The other servers must run and have a "
            'majority; see "Replace a host" in operations.md, then repeat this command',
        )


def _parse(answer: Mapping[str, Any]) -> list[_Member]:
    return [
        _Member(one["ID"], one.get("name", ""), one["peerURLs"][0], "clientURLs" in one)
        for one in answer.get("members", ())
    ]
