"""What an agent does until the existing server has become the cluster's first member.

It creates no cluster, and leaves PostgreSQL alone. On the server's host, it converts the server
when an `install` asks for that. On the others, it answers what its host lacks.
"""

import asyncio
import logging
import signal
from collections.abc import Callable, Iterable
from contextlib import ExitStack, suppress

from pgregent.core.errors import Refused, Unavailable
from pgregent.member.agent.settings import make_dir
from pgregent.member.agent.state_file import StateFile
from pgregent.member.config.lockfile import WAITING_LOCK, hold_lock
from pgregent.member.config.public_texts import PublicTexts, secrets_of
from pgregent.member.config.schema import AgentConfig
from pgregent.operations.client.target import opened_dcs
from pgregent.postgres.needs.this_host import lacks_for_copy
from pgregent.setup.conversion import exchange, standalone
from pgregent.setup.conversion.exchange import Answer, Exchange, Question, Request

log = logging.getLogger("pgregent")


def wait_for_cluster(config: AgentConfig, reload: Callable[[], AgentConfig]) -> AgentConfig:
    """Return the member's configuration once its cluster exists. Raises Refused."""
    if not _must_wait(config):
        return config
    # The file is read again for each question, so a reload has nothing to do.
    handler = signal.signal(signal.SIGHUP, signal.SIG_IGN)
    with ExitStack() as stack:
        stack.callback(signal.signal, signal.SIGHUP, handler)
        make_dir(config.state_dir)
        stack.callback(hold_lock(config.state_dir / WAITING_LOCK).release)
        asyncio.run(_wait(config, reload))
    return reload()


def _must_wait(config: AgentConfig) -> bool:
    if config.bootstrap.existing_server is None or config.bootstrap.method is not None:
        return False
    return StateFile(config.state_dir).load(config.name).register is None


async def _wait(config: AgentConfig, reload: Callable[[], AgentConfig]) -> None:
    async with opened_dcs(config, config.name) as dcs:
        waiter = Waiter(Exchange(dcs, config), config, reload)
        said = ""
        while True:
            try:
                if await waiter.take_turn():
                    return
                why = waiter.reason
            except Unavailable as error:
                waiter.forget_request()
                why = f"waiting for the DCS: {error.reason}"
            if why.partition(":")[0] != said:
                log.info("%s", why)
                said = why.partition(":")[0]
            await asyncio.sleep(exchange.POLL_S)


class Waiter:
    def __init__(
        self, keys: Exchange, config: AgentConfig, reload: Callable[[], AgentConfig]
    ) -> None:
        self._keys = keys
        self._config = config
        self._reload = reload
        self._request_version: int | None = None
        existing = config.bootstrap.existing_server
        self._host = existing.host if existing else ""
        self.reason = (
            f"waiting for the server on {self._host} to become the first member; once all hosts "
            "are installed, `pgregent install` on any of them asks for that"
        )

    def forget_request(self) -> None:
        self._request_version = None

    async def take_turn(self) -> bool:
        """Return True once the cluster exists."""
        await self._keys.read()
        has_data = (self._config.postgresql.data_dir / "PG_VERSION").exists()
        if self._config.name == self._host and has_data and not self._is_taken():
            return await self._convert_on_request()
        if self._keys.has_cluster:
            return True
        await self._answer()
        return False

    def _is_taken(self) -> bool:
        """Whether the register is another one than that of this host's interrupted conversion."""
        register = self._keys.register
        me = StateFile(self._config.state_dir).load(self._config.name).incarnation
        return register is not None and register.primary != me

    async def _answer(self) -> None:
        key = exchange.answer_of(self._config.name)
        question = self._keys.get(exchange.QUESTION, Question)
        answer = self._keys.get(key, Answer)
        if question is None or (answer is not None and answer.id == question.id):
            return
        postgresql = self._current().postgresql
        needs = question.needs.as_needs()
        lacks = lacks_for_copy(needs, bin_dir=postgresql.bin_dir, data_dir=postgresql.data_dir)
        await self._reply(key, question.id, lacks)

    async def _reply(self, key: str, asked: str, problems: Iterable[str]) -> None:
        await self._keys.put(key, Answer(id=asked, problems=tuple(map(self._masked, problems))))

    def _masked(self, text: str) -> str:
        """An error may quote a command or a line of the server's files."""
        texts = PublicTexts()
        texts.learn(secrets_of(self._config, self._config.bootstrap.dcs))
        return texts.mask(text)

    def _current(self) -> AgentConfig:
        with suppress(Refused):  # `systemctl reload` has reported the file's error.
            self._config = self._reload()
        return self._config

    async def _convert_on_request(self) -> bool:
        """A request counts only if it was written since the last turn, so that the server never
        restarts for an `install` that has ended. A conversion with a register needs no request."""
        entry = self._keys.entry(exchange.REQUEST)
        request = self._keys.get(exchange.REQUEST, Request)
        version = entry.version if entry else 0
        is_new = self._request_version not in (None, version)
        self._request_version = version
        result = exchange.result_of(request.id) if request else ""
        is_asked = is_new and request is not None and self._keys.entry(result) is None
        if not is_asked and self._keys.register is None:
            return False
        try:
            await standalone.convert_for_install(self._current(), self._keys.ask_hosts)
        except (Refused, Unavailable) as error:
            self.reason = f"the server was not converted: {self._masked(str(error))}"
            self.forget_request()
            if request is not None:
                await self._reply(result, request.id, [str(error)])
            return False
        await self._keys.clear()
        return True
