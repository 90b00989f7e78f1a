"""Has another member's agent do what this one was asked for."""

import json
import ssl
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any, cast

import aiohttp
from yarl import URL

from pgregent.adapters import dns, http
from pgregent.api.signing import HEADER, SWITCHOVER, sign
from pgregent.core.errors import Refused, Unavailable
from pgregent.core.events import Switchover
from pgregent.ports.keyring import Key, accepted

TIMEOUT_S = 5.0


@dataclass(frozen=True, slots=True)
class Forward:
    """Requests are signed with the cluster's `key`."""

    key: Key
    tls: ssl.SSLContext | None

    async def switchover(self, api_url: str, asked: Switchover) -> None:
        """Have the agent at `api_url` begin the switchover. Raises Refused with the agent's reason,
        and Unavailable."""
        fields = {"term": asked.term, "candidate": asked.candidate}
        await self.ask(api_url, SWITCHOVER, fields)

    async def ask(self, api_url: str, path: str, fields: Mapping[str, object]) -> None:
        """Send a signed request to `path` of the agent at `api_url`, which then begins the work.
        Raises Refused with the agent's reason, and Unavailable."""
        body = json.dumps(fields).encode()
        url = URL(api_url).with_path(path)
        status, document = 0, cast(Any, None)
        for key in accepted(self.key):
            status, document = await self._post(url, body, {HEADER: sign(key, path, body)})
            if status != 401:
                break  # After a 401 try the earlier key: that agent may not have the new one yet.
        if status == 409:
            raise Refused(str(document.get("error")))
        if status != 202:
            raise Unavailable("peer", f"{url} answers {status}: {document}")

    async def _post(self, url: URL, body: bytes, headers: Mapping[str, str]) -> tuple[int, Any]:
        await dns.learn([url.raw_host or ""])
        try:
            async with (
                http.session(self.tls, TIMEOUT_S) as session,
                session.post(url, data=body, headers=headers, allow_redirects=False) as answer,
            ):
                return answer.status, await answer.json()
        except (aiohttp.ClientError, OSError, ValueError) as error:
            raise Unavailable("peer", f"no answer from {url}: {error!r}") from None
