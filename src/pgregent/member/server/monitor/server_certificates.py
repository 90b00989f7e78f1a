"""Reloads the server when its certificate, key or CA files have changed. PostgreSQL reads them only
with its configuration, and keeps the previous ones if it cannot use the new ones."""

import asyncio
import contextlib
import logging
from collections.abc import Awaitable, Callable, Mapping
from pathlib import Path

from pgregent.common.adapters.tls_reload import Stamp, stamp
from pgregent.common.periodic.runner import Runner
from pgregent.common.periodic.work import WorkPlan
from pgregent.common.utilities.booleans import is_on
from pgregent.common.utilities.parameter_names import HOST_FILES
from pgregent.core.errors import Refused, Unavailable
from pgregent.core.types.observation import PgState, Postgres
from pgregent.member.server.monitor.observer import Observer
from pgregent.postgres.connections.sql import fetch
from pgregent.postgres.instance import Instance

log = logging.getLogger("pgregent")

CHECK_EVERY = 1.0
_DEFAULTS = {
    "ssl": "off",
    "ssl_cert_file": HOST_FILES["ssl_cert_file"],
    "ssl_key_file": HOST_FILES["ssl_key_file"],
    "ssl_ca_file": "",
    "ssl_crl_file": "",
}


class ServerCertificates:
    """Compares the files once a second."""

    def __init__(
        self, observer: Observer, runner: Runner, reload: Callable[[], Awaitable[None]]
    ) -> None:
        self._observer = observer
        self._reload = reload
        self._work = runner.add(
            WorkPlan(name="reloading PostgreSQL's changed certificates", interval=CHECK_EVERY)
        )
        self._settings_of = 0.0
        """The time of the reload after which `_settings` were read."""
        self._settings: Mapping[str, str] = {}
        self._loaded: list[Stamp] = []

    def files(self, instance: Instance) -> dict[str, Path]:
        """Return the file of each parameter; none without TLS. The agent's configuration stands in
        for a server that it cannot log in to, as with an expired certificate."""
        settings = {**_DEFAULTS, **instance.parameters, **self._settings}
        if not is_on(settings["ssl"]):
            return {}
        names = (name for name in _DEFAULTS if name != "ssl" and settings[name])
        return {name: instance.data_dir / settings[name] for name in names}

    def start_due_task(self, seen: Postgres) -> None:
        """Start a comparison, if one is due."""
        is_up = seen.state in (PgState.PRIMARY, PgState.STANDBY) or self._observer.login_error
        if self._observer.postmaster is None or not is_up:
            self._work.forget_failures()
            self._work.make_due(after=CHECK_EVERY)  # Nothing here may delay a start.
        else:
            self._work.start_if_due(self._check, self._observer.config)

    def cancel(self) -> None:
        self._work.cancel()

    async def _check(self, instance: Instance) -> None:
        loaded_at = self._observer.loaded_at
        if loaded_at != self._settings_of:
            with contextlib.suppress(Refused, Unavailable):
                async with self._observer.connection() as conn:
                    query = (
                        t"SELECT name, setting FROM pg_settings WHERE name = ANY({[*_DEFAULTS]})"
                    )
                    rows = await fetch(conn, query, timeout=2.0)
                self._settings = {row["name"]: row["setting"] for row in rows}
                self._settings_of = loaded_at
        if not (files := [*self.files(instance).values()]):
            return
        stamps = await asyncio.to_thread(lambda: [stamp(file) for file in files])
        # The files may have changed while no agent was running.
        if not self._loaded and all(one and one[-1] < loaded_at * 1e9 for one in stamps):
            self._loaded = stamps
        if stamps != self._loaded:
            await self._reload()
            self._loaded = stamps
            log.info("reloaded PostgreSQL, because its certificate files have changed")
