"""The DCS in Kubernetes' API server: one ConfigMap per key. Reads are linearizable, and a CAS is
never sent twice."""

from collections import deque
from collections.abc import Mapping
from typing import Self

from pgregent.common.adapters.dcs.kubernetes import config_maps
from pgregent.common.adapters.dcs.kubernetes.connection import Link, Rejected
from pgregent.common.adapters.dcs.kubernetes.options import KubernetesOptions, read_token
from pgregent.common.adapters.dcs.kubernetes.watch import Feed, Watcher
from pgregent.common.adapters.dcs.network import Call, NetworkDcs, OutcomeUnknown
from pgregent.common.adapters.dcs.versions import Versions, is_under
from pgregent.common.ports.dcs import CasConflict, CasDone, CasResult, Versioned
from pgregent.core.errors import Refused, Unavailable

_JSON_PATCH = "application/json-patch+json"
_APPLY = "application/apply-patch+yaml"
_MANAGER = "fieldManager=pgregent"


class KubernetesDcs(NetworkDcs[Link]):
    """A client for the keys of one scope. A CAS conflicts until this client has read the key."""

    def __init__(self, *, options: KubernetesOptions, scope: str, client: str) -> None:
        super().__init__(client, (options.url,), self._link_to)
        read_token(options.token_file)
        self._options = options
        self._scope = scope
        self._versions = Versions()
        self._feed = Feed()
        self._recent: deque[Link] = deque(maxlen=8)

    async def open(self, *, wait_for_dns: bool = False) -> Self:
        """Connect. Raises Refused if the scope belongs to Patroni."""
        await super().open(wait_for_dns=wait_for_dns)
        if refusal := next((link.refusal for link in self._recent if link.refusal), ""):
            await self.close()
            raise Refused(f"kubernetes: {refusal}", "scope_of_patroni")
        return self

    def _link_to(self, url: str) -> Link:
        self._recent.append(Link(url=url, options=self._options, scope=self._scope))
        return self._recent[-1]

    def _new_watcher(self, prefix: str) -> Watcher:
        return Watcher(prefix, self._feed)

    async def read(self, prefix: str) -> Mapping[str, Versioned]:
        with self._call() as call:
            before = self._versions.position()
            revision, entries = await call.link.list(call.deadline)
            under = {key: entry for key, entry in entries.items() if is_under(key, prefix)}
            return self._versions.record_read(before, revision, prefix, under)

    async def _cas(
        self, call: Call[Link], key: str, expected_version: int, value: bytes
    ) -> CasResult:
        before = self._versions.position()
        if expected_version == 0:
            body = config_maps.config_map(self._options, self._scope, key, value)
            write = call.link.request("POST", f"configmaps?{_MANAGER}", call.deadline, body)
        elif (known := self._versions.known(key, expected_version)) is not None:
            patch = config_maps.replacement(key, known, value)
            path = f"{_path(key)}?{_MANAGER}"
            write = call.link.request("PATCH", path, call.deadline, patch, _JSON_PATCH)
        else:
            return CasConflict()
        try:
            revision = config_maps.revision_of(await write)
        except Rejected as rejected:
            if not _is_conflict(rejected, creates=expected_version == 0):
                raise
            if expected_version == 0:
                await self._check_is_listed(call, key)
            return CasConflict()
        return CasDone(self._versions.record_write(before, revision, key, value))

    async def _check_is_listed(self, call: Call[Link], key: str) -> None:
        """Raise Unavailable if the key's ConfigMap exists, but no read would show it."""
        try:
            found = await call.link.request("GET", _path(key), call.deadline)
        except Unavailable, OutcomeUnknown:
            return
        label = config_maps.LABEL
        value = config_maps.label_value(self._scope)
        labels = found["metadata"].get("labels", {})
        if labels.get(label) != value or config_maps.key_of(found) != key:
            raise Unavailable(
                "dcs",
                f"{_path(key)} was edited: restore its label {label}={value} and data.key {key}",
            )

    async def put(self, key: str, value: bytes) -> None:
        with self._call() as call:
            body = config_maps.config_map(self._options, self._scope, key, value)
            path = f"{_path(key)}?{_MANAGER}&force=true"
            before = self._versions.position()
            stored = await call.link.request("PATCH", path, call.deadline, body, _APPLY)
            self._versions.record_response(before, config_maps.revision_of(stored))

    async def remove(self, key: str) -> None:
        with self._call() as call:
            try:
                await call.link.request("DELETE", _path(key), call.deadline)
            except Rejected as rejected:
                if rejected.status != 404:
                    raise


def _path(key: str) -> str:
    return f"configmaps/{config_maps.name_of(key)}"


def _is_conflict(rejected: Rejected, *, creates: bool) -> bool:
    """Whether another write came first, rather than, say, an admission policy refusing it."""
    if creates:
        return rejected.answer.get("reason") == "AlreadyExists"
    # A patch whose `test` fails is invalid, but unlike an invalid object, has no causes.
    has_causes = bool(rejected.answer.get("details", {}).get("causes"))
    return rejected.status in (404, 409) or (rejected.status == 422 and not has_causes)
