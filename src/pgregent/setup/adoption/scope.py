"""What `adopt` and `release` share: a member's host, and its scope in the DCS."""

import os
from collections.abc import AsyncGenerator
from contextlib import ExitStack, asynccontextmanager
from dataclasses import dataclass, field
from pathlib import Path

from pgregent.common.ports.dcs import CasDone, Dcs
from pgregent.core.codec import Keys, decode, encode
from pgregent.core.errors import Refused, Unavailable
from pgregent.core.types.register import Register
from pgregent.member.agent.dynamic_config import DynamicConfig
from pgregent.member.agent.open_dcs import keys
from pgregent.member.agent.patroni_keys.reader import Entries
from pgregent.member.agent.settings import build_server_config, load_custom_conf
from pgregent.member.agent.state_file import StateFile
from pgregent.member.config.dynamic import Dcs as Dynamic
from pgregent.member.config.environment import forget_secrets
from pgregent.member.config.load import load
from pgregent.member.config.lockfile import hold_lock, lock_holder
from pgregent.member.config.schema import AgentConfig
from pgregent.member.server.datadir.preflight import check_configuration
from pgregent.member.server.process import upgraded_bin_dir
from pgregent.member.server.server_config import ServerConfig
from pgregent.operations.client.target import opened_dcs
from pgregent.setup.adoption import state_owner


@dataclass(slots=True)
class Scope:
    """A member's configuration, and a snapshot of the keys under <namespace>/<scope>."""

    config: AgentConfig
    dcs: Dcs
    entries: Entries
    register: Register | None
    bin_dir: Path
    locks: ExitStack = field(default_factory=ExitStack)
    locked: bool = False
    store: StateFile = field(init=False)
    """The agent's state file."""

    def __post_init__(self) -> None:
        self.store = StateFile(self.state_dir)

    @property
    def base(self) -> str:
        """The DCS path of Patroni's keys."""
        return f"{self.config.namespace}/{self.config.scope}"

    @property
    def keys(self) -> Keys:
        """The DCS paths of pgregent's keys."""
        return keys(self.config)

    @property
    def data_dir(self) -> Path:
        return self.config.postgresql.data_dir

    @property
    def state_dir(self) -> Path:
        """The directory of the agent's state file and locks."""
        return self.data_dir.with_name(f"{self.data_dir.name}.pgregent")

    @property
    def dynamic(self) -> DynamicConfig:
        """The dynamic configuration, validated as an agent would."""
        return DynamicConfig(
            self.dcs,
            f"{self.base}/config",
            self.state_dir,
            self.config.bootstrap.dcs,
            lambda dynamic: check_configuration(self.server(dynamic)),
            bytes_max=self.config.dynamic_bytes_max,
        )

    def server(self, dynamic: Dynamic) -> ServerConfig:
        """Return the settings with which the agent would start PostgreSQL."""
        return build_server_config(
            self.config, dynamic, self.bin_dir, load_custom_conf(self.config)
        )

    def lock(self) -> None:
        """Create and lock the state directory, so that no agent starts here. The directory's
        owner gets the files that this command writes there. Raises Refused."""
        if not self.locked:
            if not self.state_dir.is_dir():
                state_owner.make_state_dir(self.state_dir, self.data_dir)
            self.locks.callback(hold_lock(self.state_dir / "agent.lock").release)
            self.locks.callback(state_owner.hand_over_files, self.state_dir)
            self.locked = True

    async def replace_register(self, expected: int, register: Register) -> None:
        """Replace the register whose seq is `expected` (0: none yet). Raises Unavailable."""
        key = self.keys.register
        version = self.entries[key].version if expected else 0
        result = await self.dcs.cas(key, version, encode(register))
        if not isinstance(result, CasDone):
            raise Unavailable(
                "dcs",
                f"{key} was changed concurrently, or the write is unconfirmed; run this command "
                "again",
            )


@asynccontextmanager
async def open_scope(config: AgentConfig) -> AsyncGenerator[Scope]:
    """Read a member's scope, and prefix any Refused from the block with member, directory and keys.
    Raises Refused if an agent runs here, Unavailable if the DCS does not answer."""
    bin_dir = upgraded_bin_dir.find(config.postgresql.bin_dir, config.postgresql.data_dir)
    async with opened_dcs(config, config.name) as dcs:
        place = keys(config)
        entries = await dcs.read(f"{config.namespace}/{config.scope}")
        found = entries.get(place.register)
        where = f"the DCS key {place.register}"
        register = decode(Register, found.value, where) if found is not None else None
        scope = Scope(config, dcs, entries, register, bin_dir)
        with scope.locks:
            if scope.state_dir.is_dir():
                if (pid := lock_holder(scope.state_dir / "agent.lock")) is not None:
                    raise Refused(
                        f"an agent is running on this host (process {pid}); stop it first"
                    )
                scope.lock()
            try:
                yield scope
            except Refused as refused:
                where = f"{config.name}, data in {scope.data_dir}, keys under {scope.base}"
                raise Refused(f"{where}: {refused}", refused.code) from None


def load_patroni_config(file: str) -> AgentConfig:
    """Load a member's configuration, whose DCS Patroni must support. Raises Refused."""
    config = load_member_config(file)
    check_patroni_dcs(config)
    return config


def check_patroni_dcs(config: AgentConfig) -> None:
    """Raise Refused unless Patroni supports the member's DCS."""
    if config.local is not None:
        raise Refused(
            "local: Patroni does not support this DCS; expected `zookeeper`, `etcd3` or `consul`"
        )
    if config.kubernetes is not None:
        raise Refused(
            "kubernetes: a cluster cannot be adopted from or released to Patroni on this DCS; "
            "create a standby cluster in another scope, and promote it"
        )


def load_member_config(file: str) -> AgentConfig:
    """Load a member's configuration. Raises Refused."""
    config = load(Path(file).absolute(), dict(os.environ)).config
    forget_secrets(os.environ)
    return config
