"""Signed requests of `pgregent upgrade`, and the transfer of the new catalogs to the standbys."""

import asyncio
import ssl
from collections.abc import Callable
from dataclasses import asdict, dataclass
from pathlib import Path

from aiohttp import web

from pgregent.adapters.postgres.process.installation import check_new_bin_dir, postgres_version
from pgregent.adapters.postgres.server import LocalServer
from pgregent.adapters.postgres.upgrade.check import check
from pgregent.adapters.postgres.upgrade.report import Report
from pgregent.api import signing
from pgregent.api.body import is_set, read_object, read_signed
from pgregent.api.forward import SignedClient
from pgregent.api.node import Node
from pgregent.api.responses import json_errors, started_response
from pgregent.api.status import require_same_run
from pgregent.core.errors import Refused, Unavailable
from pgregent.core.events import AbortUpgrade, Event, FinishUpgrade, RollBackUpgrade, StartUpgrade
from pgregent.core.types.problem_kinds import ARCHIVE_FAILING
from pgregent.core.upgrade.primary import upgrade_refusal
from pgregent.core.upgrade.rollback import rollback_refusal
from pgregent.ports.keyring import Key

_CHECK_POLL_S = 0.5
"""Seconds for which a request waits for the end of a check."""


@dataclass(slots=True)
class _Check:
    """`run` identifies the command that has asked for it."""

    run: str
    task: asyncio.Task[Report]


class SignedUpgrade:
    """The routes respond 409 with the reason if a request is rejected."""

    def __init__(
        self, node: Node, key: Key, server: LocalServer, post: Callable[[Event], None]
    ) -> None:
        self._node, self._key, self._server, self._post = node, key, server, post
        self._check: _Check | None = None
        self._check_step = ""

    def routes(self) -> list[web.RouteDef]:
        handlers = {
            signing.UPGRADE_CHECK: self._poll_check,
            signing.UPGRADE: self._change_phase,
            signing.UPGRADE_FILES: self._send_bundle,
            signing.BIN_DIR: self._use_bin_dir,
        }
        return [web.post(path, json_errors(handler)) for path, handler in handlers.items()]

    async def _poll_check(self, request: web.Request) -> web.Response:
        """Start a check, or continue to wait for it. Respond with its step, or with its report."""
        body = await read_signed(request, self._key, run=str, bin_dir=str, started_at=str)
        state, running = self._node.state, self._check
        if running is None or running.run != body["run"]:
            require_same_run(state, body["started_at"])
            if state.register is not None and state.register.pending_upgrade is not None:
                raise Refused("an upgrade is already in progress", "upgrade_in_progress")
            if running is not None and not running.task.done():
                raise Refused(
                    "an earlier check is still running; try again when it has ended",
                    "check_in_progress",
                )
            task = asyncio.create_task(self._run_check(Path(body["bin_dir"])))
            running = self._check = _Check(body["run"], task)
        await asyncio.wait({running.task}, timeout=_CHECK_POLL_S)
        if not running.task.done():
            return web.json_response({"step": self._check_step})
        return web.json_response({"report": asdict(running.task.result())})

    async def _run_check(self, bin_dir: Path) -> Report:
        state, config = self._node.state, self._server.config

        def on_step(step: str) -> None:
            self._check_step = step

        report = await check(config, bin_dir, sorted({state.me.name, *state.peers}), on_step)
        if report.is_major and (state.is_primary or state.is_standby_leader):
            failing = (p.text for p in state.postgres.problems if p.kind == ARCHIVE_FAILING)
            report.blockers += filter(None, (upgrade_refusal(state), *failing))
            if report.uses_tls and not state.settings.api_url.startswith("https:"):
                report.notes.append(
                    "the standbys fetch the catalogs, with the passwords in them, without TLS: "
                    "set restapi.certfile first if others can read that network"
                )
        return report

    async def _change_phase(self, request: web.Request) -> web.Response:
        body = await read_signed(request, self._key, action=str, id=int)
        state, upgrade_id = self._node.state, body["id"]
        optional = await read_object(request)
        terminate, kept = is_set(optional, "terminate"), str(optional.get("keep") or "")
        match body["action"]:
            case "check":
                if why := upgrade_refusal(state, kept):
                    raise Refused(why)
            case "start":
                to = await read_signed(request, self._key, bin_dir=str, major=int)
                if state.register is None or state.register.seq + 1 != upgrade_id:
                    raise Refused(
                        "the cluster has changed in the meantime; try again", "stale_request"
                    )
                if why := upgrade_refusal(state, kept):
                    raise Refused(why)
                self._post(
                    StartUpgrade(upgrade_id - 1, to["bin_dir"], to["major"], terminate, kept)
                )
            case "abort":
                self._post(AbortUpgrade(upgrade_id))
            case "finish":
                self._post(FinishUpgrade(upgrade_id))
            case "rollback":
                await self._roll_back(upgrade_id)
            case other:
                expected = "check, start, abort, finish or rollback"
                raise web.HTTPBadRequest(reason=f"action: found {other!r}, expected {expected}")
        return started_response()

    async def _roll_back(self, upgrade_id: int) -> None:
        if why := rollback_refusal(self._node.state):
            raise Refused(why)
        config = self._server.config
        version = await asyncio.to_thread(postgres_version, config.bin_dir)
        if version.major != config.major:
            raise Refused(
                f"{config.bin_dir} contains PostgreSQL {version}: set postgresql.bin_dir to "
                f"version {config.major} again, and restart this member's agent",
                "wrong_version",
            )
        self._post(RollBackUpgrade(upgrade_id, str(config.bin_dir), version.major))

    async def _use_bin_dir(self, request: web.Request) -> web.Response:
        """Use another minor version from the next start of PostgreSQL on."""
        body = await read_signed(request, self._key, bin_dir=str, started_at=str)
        config, bin_dir, state = self._server.config, Path(body["bin_dir"]), self._node.state
        require_same_run(state, body["started_at"])
        if not state.running or (state.register and state.register.pending_upgrade):
            raise Refused(f"not possible in this state: {state.why}")
        version = await asyncio.to_thread(check_new_bin_dir, bin_dir, config.owner)
        if version.major != config.major:
            raise Refused(
                f"{bin_dir} contains PostgreSQL {version}, expected {config.major}", "wrong_version"
            )
        if bin_dir.resolve() != config.bin_dir:
            await self._server.use_bin_dir(bin_dir)
        return started_response()

    async def _send_bundle(self, request: web.Request) -> web.Response:
        """Respond with a signed chunk, or with 202 if pg_upgrade has not ended yet."""
        body = await read_signed(request, self._key, id=int, offset=int)
        chunk = await self._server.upgrade.read_bundle(body["id"], body["offset"])
        if chunk is None:
            return started_response()
        signature = signing.sign(self._key, _signed_context(body["id"], body["offset"]), chunk)
        return web.Response(body=chunk, headers={signing.HEADER: signature})


@dataclass(frozen=True, slots=True)
class BundleClient:
    """Fetches an upgrade's bundle from the primary's agent."""

    key: Key
    tls: ssl.SSLContext | None

    async def fetch(self, api_url: str, upgrade_id: int, offset: int) -> bytes | None:
        """See adapters.postgres.upgrade.upgrader.FetchBundle. Raises Unavailable."""
        fields = {"id": upgrade_id, "offset": offset}
        reply = await SignedClient(self.key, self.tls).post(api_url, signing.UPGRADE_FILES, fields)
        covered, signature = _signed_context(upgrade_id, offset), reply.headers.get(signing.HEADER)
        if reply.status == 202:
            return None
        if reply.status == 200 and signing.is_signed(
            reply.key, covered, reply.body, signature or ""
        ):
            return reply.body
        why = "the response has a wrong signature" if reply.status == 200 else reply
        raise Unavailable("peer", f"could not fetch the new catalogs from the primary: {why}")


def _signed_context(upgrade_id: int, offset: int) -> str:
    """Return the text that the response's signature covers besides the data."""
    return f"{signing.UPGRADE_FILES} {upgrade_id} {offset}"
