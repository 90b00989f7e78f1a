"""Signed requests of `pgregent upgrade`, and the transfer of the new catalogs to the standbys."""

import asyncio
from collections.abc import Callable
from dataclasses import asdict, dataclass
from functools import partial
from pathlib import Path

from aiohttp import web

from pgregent.adapters.postgres.own_thread import in_own_loop
from pgregent.adapters.postgres.process.installation import check_new_bin_dir, postgres_version
from pgregent.adapters.postgres.server import LocalServer
from pgregent.api.body import Body, invalid_value, is_set
from pgregent.api.forward import SignedClient
from pgregent.api.node import Node
from pgregent.api.signed.route import require_fields, untyped_route
from pgregent.api.status import require_same_run
from pgregent.core.errors import Refused, Unavailable
from pgregent.core.events import AbortUpgrade, Event, FinishUpgrade, RollBackUpgrade, StartUpgrade
from pgregent.core.reasons import not_possible
from pgregent.core.types.problem_kinds import ARCHIVE_FAILING
from pgregent.core.upgrade.primary import upgrade_refusal
from pgregent.core.upgrade.rollback import rollback_refusal
from pgregent.messages import signing
from pgregent.ports.keyring import Key
from pgregent.upgrade.check.member import check
from pgregent.upgrade.check.report import Report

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
        self._node = node
        self._key = key
        self._server = server
        self._post = post
        self._check: _Check | None = None
        self._check_step = ""

    def routes(self) -> list[web.RouteDef]:
        route = partial(untyped_route, self._key)
        return [
            route(signing.UPGRADE_CHECK, self._poll_check, run=str, bin_dir=str, started_at=str),
            route(signing.UPGRADE, self._change_phase, action=str, id=int),
            route(signing.UPGRADE_FILES, self._send_bundle, id=int, offset=int),
            route(signing.BIN_DIR, self._use_bin_dir, bin_dir=str, started_at=str),
        ]

    async def _poll_check(self, body: Body) -> web.Response:
        """Start a check, or continue to wait for it. Respond with its step, or with its report."""
        state = self._node.state
        running = self._check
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
        state = self._node.state
        config = self._server.config

        def on_step(step: str) -> None:
            self._check_step = step

        members = sorted({state.me.name, *state.peers})
        work = partial(check, config, bin_dir, members, on_step)
        report = await in_own_loop(config.data_dir, work)
        if report.is_major and (state.is_primary or state.is_standby_leader):
            failing = (p.text for p in state.postgres.problems if p.kind == ARCHIVE_FAILING)
            report.blockers += filter(None, (upgrade_refusal(state), *failing))
            if report.uses_tls and not state.settings.api_url.startswith("https:"):
                report.notes.append(
                    "the standbys fetch the catalogs, with the passwords in them, without TLS: "
                    "set restapi.certfile first if others can read that network"
                )
        return report

    async def _change_phase(self, body: Body) -> None:
        state = self._node.state
        upgrade_id = body["id"]
        terminate = is_set(body, "terminate")
        kept = str(body.get("keep") or "")
        match body["action"]:
            case "check":
                if why := upgrade_refusal(state, kept):
                    raise Refused(why)
            case "start":
                require_fields(body, bin_dir=str, major=int)
                if state.register is None or state.register.seq + 1 != upgrade_id:
                    raise Refused(
                        "the cluster has changed in the meantime; try again", "state_changed"
                    )
                if why := upgrade_refusal(state, kept):
                    raise Refused(why)
                self._post(
                    StartUpgrade(
                        seq=upgrade_id - 1,
                        bin_dir=body["bin_dir"],
                        major=body["major"],
                        ends_sessions=terminate,
                        kept=kept,
                    )
                )
            case "abort":
                self._post(AbortUpgrade(upgrade_id))
            case "finish":
                self._post(FinishUpgrade(upgrade_id))
            case "rollback":
                await self._roll_back(upgrade_id)
            case other:
                raise invalid_value("action", other, "check, start, abort, finish or rollback")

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
        self._post(RollBackUpgrade(id=upgrade_id, bin_dir=str(config.bin_dir), major=version.major))

    async def _use_bin_dir(self, body: Body) -> None:
        """Use another minor version from the next start of PostgreSQL on."""
        config = self._server.config
        bin_dir = Path(body["bin_dir"])
        state = self._node.state
        require_same_run(state, body["started_at"])
        if not state.running or (state.register and state.register.pending_upgrade):
            raise Refused(not_possible(state.why))
        version = await asyncio.to_thread(check_new_bin_dir, bin_dir, config.owner)
        if version.major != config.major:
            raise Refused(
                f"{bin_dir} contains PostgreSQL {version}, expected {config.major}", "wrong_version"
            )
        if bin_dir.resolve() != config.bin_dir:
            await self._server.use_bin_dir(bin_dir)

    async def _send_bundle(self, body: Body) -> web.Response | None:
        """Respond with a signed chunk, or with 202 if pg_upgrade has not ended yet."""
        chunk = await self._server.upgrade.read_bundle(body["id"], body["offset"])
        if chunk is None:
            return None
        signature = signing.sign(self._key, _signed_context(body["id"], body["offset"]), chunk)
        return web.Response(body=chunk, headers={signing.HEADER: signature})


async def fetch_bundle(
    client: SignedClient, api_url: str, upgrade_id: int, offset: int
) -> bytes | None:
    """See adapters.postgres.upgrade.upgrader.FetchBundle. Raises Unavailable."""
    reply = await client.post(api_url, signing.UPGRADE_FILES, {"id": upgrade_id, "offset": offset})
    if reply.status == 202:
        return None
    if reply.has_signed_data(_signed_context(upgrade_id, offset)):
        return reply.body
    why = "the response has a wrong signature" if reply.status == 200 else reply
    raise Unavailable("peer", f"could not fetch the new catalogs from the primary: {why}")


def _signed_context(upgrade_id: int, offset: int) -> str:
    """Return the text that the response's signature covers besides the data."""
    return f"{signing.UPGRADE_FILES} {upgrade_id} {offset}"
