"""What `adopt` and `release` share: a member's host, and its scope in the DCS."""

import os
from collections.abc import AsyncGenerator
from contextlib import ExitStack, asynccontextmanager
from dataclasses import dataclass, field
from pathlib import Path

from pgregent.adapters.postgres.preflight import check_configuration
from pgregent.adapters.postgres.process import installation
from pgregent.adapters.postgres.server_config import ServerConfig
from pgregent.agent.dynamic_config import DynamicConfig
from pgregent.agent.open_dcs import keys, open_dcs
from pgregent.agent.patroni_keys.reader import Entries
from pgregent.agent.settings import custom_conf_of, make_dir, server_of
from pgregent.agent.state_file import Store
from pgregent.config.dynamic import Dcs as Dynamic
from pgregent.config.environment import forget_secrets
from pgregent.config.load import load
from pgregent.config.lockfile import hold_lock, lock_holder
from pgregent.config.schema import AgentConfig
from pgregent.core.codec import Keys, decode, encode
from pgregent.core.errors import Refused, Unavailable
from pgregent.core.types import Register
from pgregent.ports.dcs import CasDone, Dcs


@dataclass(slots=True)
class Scope:
    """A member's configuration, and the keys under <namespace>/<scope> as they were read."""

    config: AgentConfig
    dcs: Dcs
    entries: Entries
    register: Register | None
    bin_dir: Path
    locks: ExitStack = field(default_factory=ExitStack)
    locked: bool = False
    store: Store = field(init=False)
    """The agent's promises on disk."""

    def __post_init__(self) -> None:
        self.store = Store(self.state_dir)

    @property
    def base(self) -> str:
        """Where Patroni's keys are."""
        return f"{self.config.namespace}/{self.config.scope}"

    @property
    def keys(self) -> Keys:
        """Where pgregent's keys are."""
        return keys(self.config)

    @property
    def data_dir(self) -> Path:
        """PostgreSQL's data directory."""
        return self.config.postgresql.data_dir

    @property
    def state_dir(self) -> Path:
        """The directory in which the agent keeps its promises and its locks."""
        return self.data_dir.with_name(f"{self.data_dir.name}.pgregent")

    @property
    def dynamic(self) -> DynamicConfig:
        """The dynamic configuration, with an agent's checks."""
        return DynamicConfig(
            self.dcs,
            f"{self.base}/config",
            self.state_dir,
            self.config.bootstrap.dcs,
            lambda dynamic: check_configuration(self.server(dynamic)),
        )

    def server(self, dynamic: Dynamic) -> ServerConfig:
        """The settings with which the agent would start PostgreSQL."""
        return server_of(self.config, dynamic, self.bin_dir, custom_conf_of(self.config))

    def lock(self) -> None:
        """Keep agents from starting here until the command ends; creates the state directory.
        Raises Refused."""
        if not self.locked:
            make_dir(self.state_dir)
            self.locks.callback(hold_lock(self.state_dir / "agent.lock").release)
            self.locked = True

    async def exchange(self, expected: int, register: Register) -> None:
        """Store the register in place of the one with the seq `expected` (0: there is none yet).
        Raises Unavailable."""
        key = self.keys.register
        version = self.entries[key].version if expected else 0
        result = await self.dcs.cas(key, version, encode(register))
        if not isinstance(result, CasDone):
            raise Unavailable(
                "dcs",
                f"{key} has changed, or may not have been written: run this command again",
            )


@asynccontextmanager
async def open_scope(config: AgentConfig) -> AsyncGenerator[Scope]:
    """Read a member's scope, and close the DCS at the end. Raises Refused if an agent runs here,
    Unavailable if the DCS does not answer."""
    bin_dir = installation.find_bin_dir(
        config.postgresql.bin_dir, data_dir=config.postgresql.data_dir
    )
    dcs = await open_dcs(config, config.name)
    try:
        place = keys(config)
        entries = await dcs.read(f"{config.namespace}/{config.scope}")
        found = entries.get(place.register)
        where = f"the DCS key {place.register}"
        register = decode(Register, found.value, where) if found is not None else None
        scope = Scope(config, dcs, entries, register, bin_dir)
        with scope.locks:
            if scope.state_dir.is_dir():
                if (pid := lock_holder(scope.state_dir / "agent.lock")) is not None:
                    raise Refused(f"an agent runs here (process {pid}): stop it first")
                scope.lock()
            try:
                yield scope
            except Refused as refused:
                where = f"{config.name}, data in {scope.data_dir}, keys under {scope.base}"
                raise Refused(f"{where}: {refused}") from None
    finally:
        await dcs.close()


def patronis_config(file: str) -> AgentConfig:
    """The configuration of a member of a cluster that Patroni has, or gets. Raises Refused."""
    config = member_config(file)
    if config.local is not None:
        raise Refused("local: Patroni has no such DCS; expected `zookeeper` or `etcd3`")
    return config


def member_config(file: str) -> AgentConfig:
    """A member's configuration. Raises Refused."""
    config = load(Path(file).absolute(), dict(os.environ)).config
    forget_secrets(os.environ)
    return config
