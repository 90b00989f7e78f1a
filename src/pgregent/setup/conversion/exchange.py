"""The keys in the DCS through which the hosts of a conversion ask and answer.

Each question has an ID, which its answers repeat, so that no old answer counts. All calls raise
Unavailable.
"""

import asyncio
import contextlib
import time
import uuid
from collections.abc import Mapping
from dataclasses import dataclass

from pgregent.common.ports.dcs import Dcs, Versioned
from pgregent.common.ports.time_limits import time_limit
from pgregent.core.cluster.adopted import is_untouched
from pgregent.core.codec import decode, encode
from pgregent.core.errors import Unavailable
from pgregent.core.types.register import Register
from pgregent.member.agent.open_dcs import keys
from pgregent.member.config.schema import AgentConfig
from pgregent.postgres.needs.model import LIBDIR, Kind, Need, Needs, Space

POLL_S = 0.5
REQUEST = "request"
QUESTION = "question"
ANSWER_S = 30.0


@dataclass(frozen=True, slots=True, kw_only=True)
class Request:
    """Asks for the conversion. An `install` writes it again and again, until it has a result."""

    id: str


@dataclass(frozen=True, slots=True, kw_only=True)
class NeededNames:
    """`Needs` as the DCS has them: only names, and nothing about the databases."""

    major: int
    version: int = 0
    libraries: tuple[str, ...] = ()
    library_path: str = LIBDIR
    locales: tuple[str, ...] = ()
    files: tuple[str, ...] = ()
    spaces: tuple[Space, ...] = ()

    @classmethod
    def of(cls, needs: Needs) -> NeededNames:
        return cls(
            major=needs.major,
            version=needs.version,
            libraries=needs.names(Kind.LIBRARY),
            library_path=needs.library_path,
            locales=needs.names(Kind.LOCALE),
            files=needs.names(Kind.FILE),
            spaces=needs.spaces,
        )

    def as_needs(self) -> Needs:
        kinds = {Kind.LIBRARY: self.libraries, Kind.LOCALE: self.locales, Kind.FILE: self.files}
        return Needs(
            major=self.major,
            version=self.version,
            items=tuple(Need(kind, name) for kind, names in kinds.items() for name in names),
            library_path=self.library_path,
            spaces=self.spaces,
        )


@dataclass(frozen=True, slots=True, kw_only=True)
class Question:
    """Asks each other host what it lacks."""

    id: str
    needs: NeededNames


@dataclass(frozen=True, slots=True, kw_only=True)
class Answer:
    """What a host lacks, or why the server was not converted."""

    id: str
    problems: tuple[str, ...] = ()


def new_id() -> str:
    return uuid.uuid4().hex


class Exchange:
    """The keys as they were at the last `read`."""

    def __init__(self, dcs: Dcs, config: AgentConfig) -> None:
        self._dcs = dcs
        self._config = config
        self._folder = f"{config.dcs_path}/pgregent/conversion/"
        self._entries: Mapping[str, Versioned] = {}

    async def read(self) -> None:
        self._entries = await self._dcs.read(self._config.dcs_path)

    def entry(self, name: str) -> Versioned | None:
        return self._entries.get(self._folder + name)

    def get[T](self, name: str, kind: type[T]) -> T | None:
        return self._decoded(self._folder + name, kind)

    def _decoded[T](self, key: str, kind: type[T]) -> T | None:
        found = self._entries.get(key)
        return decode(kind, found.value, f"the DCS key {key}") if found else None

    async def put(self, name: str, value: object) -> None:
        await self._dcs.put(self._folder + name, encode(value))

    @property
    def register(self) -> Register | None:
        """The cluster's register, unless it has been released."""
        found = self._decoded(keys(self._config).register, Register)
        return None if found is None or found.is_released_to_patroni else found

    @property
    def has_cluster(self) -> bool:
        """Whether the conversion is over. It ends with the key of the first member."""
        if (register := self.register) is None:
            return False
        first = keys(self._config).member(register.primary.name)
        return not is_untouched(register) or first in self._entries

    async def clear(self) -> None:
        """Remove the keys, if the DCS allows it. Nothing reads them once there is a cluster."""
        with contextlib.suppress(Unavailable):
            for key in await self._dcs.read(self._folder.rstrip("/")):
                await self._dcs.remove(key)

    async def ask_hosts(self, needs: Needs) -> list[str]:
        """Return what the other members' hosts lack, each line with the host's name."""
        question = Question(id=new_id(), needs=NeededNames.of(needs))
        await self.put(QUESTION, question)
        silent = [name for name in self._config.pgregent.peers if name != self._config.name]
        problems: list[str] = []
        deadline = time.monotonic() + time_limit(ANSWER_S)
        while silent and time.monotonic() < deadline:
            await asyncio.sleep(POLL_S)
            await self.read()
            for name in tuple(silent):
                answer = self.get(answer_of(name), Answer)
                if answer is not None and answer.id == question.id:
                    problems += (f"{name}: {problem}" for problem in answer.problems)
                    silent.remove(name)
        why = "its agent does not answer: see `journalctl -u pgregent` there"
        return sorted([*problems, *(f"{name}: {why}" for name in silent)])


def answer_of(host: str) -> str:
    return f"answers/{host}"


def result_of(request: str) -> str:
    return f"results/{request}"
