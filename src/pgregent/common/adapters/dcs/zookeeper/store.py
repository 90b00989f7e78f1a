"""The DCS in ZooKeeper. Reads are linearizable, and a write is never sent twice.

A key is a znode with data; a znode that is only a parent of keys has none (null, not empty). Each
key has a child with a random name, its *marker*. ZooKeeper's data versions restart when a key is
deleted and recreated, or the ensemble is emptied. So a CAS also requires the marker, and cannot
confuse the new key with the old one. A manually created key gets a marker from its first CAS, which
conflicts. Only put, not CAS, turns a parent znode into a key.
"""

# pyright: reportMissingTypeStubs=false
import uuid
from collections.abc import Mapping
from functools import partial
from operator import methodcaller
from typing import Any

from kazoo.exceptions import BadVersionError, NodeExistsError, NoNodeError

from pgregent.common.adapters.dcs.network import Call, NetworkDcs, OutcomeUnknown, version_number
from pgregent.common.adapters.dcs.zookeeper import options as zookeeper_options
from pgregent.common.adapters.dcs.zookeeper.call import (
    REJECTED,
    check_answer,
    create_request,
    data_request,
    parents,
    results_of,
    send,
    transaction,
)
from pgregent.common.adapters.dcs.zookeeper.connection import Answer, Link, Request
from pgregent.common.adapters.dcs.zookeeper.options import ZookeeperOptions
from pgregent.common.adapters.dcs.zookeeper.patroni_keys import ZookeeperKeys
from pgregent.common.adapters.dcs.zookeeper.versions import KnownKey, Versions
from pgregent.common.adapters.dcs.zookeeper.watch import MARKER_PREFIX, Watcher, is_hidden, join
from pgregent.common.ports.dcs import CasConflict, CasDone, CasResult, Versioned
from pgregent.core.errors import Unavailable


class ZookeeperDcs(NetworkDcs[Link]):
    """A client of one ZooKeeper ensemble. On a new connection, a CAS conflicts until this client
    has read the key again."""

    def __init__(self, options: ZookeeperOptions, client: str) -> None:
        link_to = partial(
            Link,
            tls=options.tls,
            auth_data=zookeeper_options.auth(options),
            login=zookeeper_options.login(options),
            acl=zookeeper_options.acl(options),
        )
        self._versions = Versions()
        super().__init__(client, options.hosts, link_to)

    def _new_watcher(self, prefix: str) -> Watcher:
        return Watcher(_path(prefix))

    async def read(self, prefix: str) -> Mapping[str, Versioned]:
        with self._call() as call:
            return await self._read(call, prefix)

    async def _cas(
        self, call: Call[Link], key: str, expected_version: int, value: bytes
    ) -> CasResult:
        if expected_version == 0:
            return await self._create(call, key, value)
        known = self._versions.known(call.link, key, expected_version)
        if known is None:
            return CasConflict()
        if known.marker is None:
            await self._add_marker(call, key, known)
            return CasConflict()
        request = transaction(
            methodcaller("check", join(key, known.marker), -1),
            methodcaller("set_data", key, value, known.data_version),
        )
        result = await self._transact(call, key, known.marker, request)
        return CasConflict() if isinstance(result, NoNodeError) else result

    async def put(self, key: str, value: bytes) -> None:
        with self._call() as call:
            for _ in range(2):
                (answer,) = await send(call, lambda client: client.set_async(key, value))
                if not isinstance(answer, NoNodeError):
                    check_answer(answer, key)
                    return
                if isinstance(await self._create(call, key, value), CasDone):
                    return
            raise Unavailable("dcs", f"another client keeps creating and deleting {key}")

    async def remove(self, key: str) -> None:
        with self._call() as call:
            (names,) = await send(call, _children_request(key))
            if isinstance(names, NoNodeError):
                return
            # Delete the marker first: ZooKeeper cannot delete a znode that has children.
            paths = [*(join(key, name) for name in check_answer(names, key)), key]
            (answer,) = await send(call, transaction(*(methodcaller("delete", p) for p in paths)))
            for part in results_of(answer):
                check_answer(part, key)

    def patroni_keys(self, ttl: int) -> ZookeeperKeys:
        # Not `ttl`: ZooKeeper keeps a session, and its ephemeral keys, for SESSION_TIMEOUT_S.
        return ZookeeperKeys(self._call, self._versions)

    # --- reading -------------------------------------------------------------------------------

    async def _read(self, call: Call[Link], prefix: str) -> dict[str, Versioned]:
        """Read all keys under `prefix`. Raises OutcomeUnknown or Unavailable.

        The first request is a transaction that changes nothing. ZooKeeper treats it as a write that
        needs a majority, even if it fails because the prefix does not exist. So this server's later
        replies include every earlier write. It needs read permission on the prefix.
        """
        level = [_path(prefix)]
        no_change = transaction(methodcaller("check", level[0], -1))
        quorum_check, *answers = await send(call, no_change, *_read_requests(level))
        if not isinstance(quorum_check[0], NoNodeError):
            check_answer(quorum_check[0], level[0])
        found: dict[str, tuple[bytes, Any]] = {}
        while level:
            below: list[str] = []
            for path, children, data in zip(level, answers[0::2], answers[1::2], strict=True):
                if isinstance(children, NoNodeError) or isinstance(data, NoNodeError):
                    continue
                names = check_answer(children, path)
                value, stat = check_answer(data, path)
                below += [join(path, name) for name in names if not is_hidden(path, name)]
                if value is not None and path != "/":
                    found[path] = value, stat
                    self._record_key(call, path, stat, _marker_among(names))
            level = below
            answers = await send(call, *_read_requests(level))
        if call.link is not self._link:
            # Versions from different connections may not be comparable.
            raise OutcomeUnknown(call.link.why)
        number = self._versions.version_of
        return {key: Versioned(value, number(stat.mzxid)) for key, (value, stat) in found.items()}

    def _record_key(self, call: Call[Link], key: str, stat: Any, marker: str | None) -> None:
        if call.link is self._link:
            self._versions.record_key(call.link, key, stat, marker)

    # --- writing -------------------------------------------------------------------------------

    async def _create(self, call: Call[Link], key: str, value: bytes) -> CasResult:
        """Create the key, its marker and missing parents. Raises OutcomeUnknown, Unavailable."""
        marker = f"{MARKER_PREFIX}{uuid.uuid4().hex}"
        request = transaction(
            methodcaller("create", key, b""),
            methodcaller("create", join(key, marker), b""),
            # set_data, because kazoo does not return the transaction's id for a creation.
            methodcaller("set_data", key, value, 0),
        )
        result = await self._transact(call, key, marker, request)
        if not isinstance(result, NoNodeError):
            return result
        above = parents(key)
        answers = await self._prepare(call, *(create_request(path, None) for path in above))
        result = await self._transact(call, key, marker, request)
        if not isinstance(result, NoNodeError):
            return result
        # Not checked earlier: ZooKeeper may also refuse to create a parent that exists.
        for path, answer in zip(above, answers, strict=True):
            if not isinstance(answer, NodeExistsError):
                check_answer(answer, path)
        raise Unavailable("dcs", f"another client keeps deleting the parents of {key}")

    async def _add_marker(self, call: Call[Link], key: str, known: KnownKey) -> None:
        """Add a marker to a manually created key. Raises Unavailable."""
        request = transaction(
            methodcaller("check", key, known.data_version),
            methodcaller("create", join(key, f"{MARKER_PREFIX}{uuid.uuid4().hex}"), b""),
        )
        (answer,) = await self._prepare(call, request)
        for part in results_of(answer):
            if isinstance(part, REJECTED):
                check_answer(part, key)

    async def _prepare(self, call: Call[Link], *requests: Request) -> list[Answer]:
        """Send requests that precede a write. Raises Unavailable: the write was not sent."""
        try:
            return await send(call, *requests)
        except OutcomeUnknown as error:
            raise Unavailable("dcs", f"could not prepare a write: {error}") from None

    async def _transact(
        self, call: Call[Link], key: str, marker: str, request: Request
    ) -> CasResult | NoNodeError:
        """Send a transaction that ends by setting the key. Raises OutcomeUnknown, Unavailable."""
        generation = self._versions.generation
        (answer,) = await send(call, request)
        for part in results_of(answer):
            if isinstance(part, NoNodeError):
                return part
            if isinstance(part, NodeExistsError | BadVersionError):
                return CasConflict()
            check_answer(part, key)
        stat = answer[-1]
        self._record_key(call, key, stat, marker)
        return CasDone(version_number(generation, stat.mzxid))


def _read_requests(paths: list[str]) -> list[Request]:
    """Return requests for the children and then the data of each path.

    The order matters: a CAS with an old marker and a new version fails, as it must, but one with a
    new marker and an old version could succeed.
    """
    return [read for path in paths for read in (_children_request(path), data_request(path))]


def _children_request(path: str) -> Request:
    return lambda client: client.get_children_async(path)


def _path(prefix: str) -> str:
    return prefix.rstrip("/") or "/"


def _marker_among(names: list[str]) -> str | None:
    return min((name for name in names if name.startswith(MARKER_PREFIX)), default=None)
