"""Reads the files of all members, for HAProxy, PgBouncer and their watchers."""

from contextlib import suppress
from pathlib import Path

from pgregent.common.adapters.peers.auth import derive_key
from pgregent.common.ports.keyring import AgentKeys, Keyring
from pgregent.core.errors import Refused
from pgregent.member.config.addresses import check_distinct_addresses
from pgregent.member.config.load import load_config
from pgregent.member.config.schema import AgentConfig


def load_members(files: tuple[str, ...]) -> list[AgentConfig]:
    """Load the agents' configurations. Raises Refused unless they form one cluster."""

    configs = [load_config(Path(file)) for file in files]
    first = configs[0]
    named = dict[str, str]()
    for file, config in zip(files, configs, strict=True):
        if config.scope != first.scope:
            raise Refused(
                f"{file}: scope: found {config.scope!r}, expected {first.scope!r} as in "
                f"{files[0]}: all files must belong to one cluster",
                "files_differ",
            )
        if config.name in named:
            raise Refused(
                f"{file}: name: found {config.name!r}, which is also used in {named[config.name]}: "
                "each member needs a unique name"
            )
        named[config.name] = file
        if (config.restapi.certfile is None) != (first.restapi.certfile is None):
            raise Refused(
                f"{file}: restapi.certfile: found {config.restapi.certfile or 'none'}, but "
                f"{first.restapi.certfile or 'none'} in {files[0]}: either all agents or none must "
                "use TLS",
                "files_differ",
            )
        if config.secret != first.secret:
            has_key = any(one.pgregent.key is not None for one in (first, config))
            key = "pgregent.key" if has_key else "postgresql.authentication.replication.password"
            why = f"differs from that in {files[0]}, expected the same for all members"
            raise Refused(f"{file}: {key}: {why}", "files_differ")
    check_distinct_addresses(dict(zip(files, configs, strict=True)))
    return configs


def watcher_keys(file: str, config: AgentConfig) -> Keyring:
    """Return the watcher's key. If an agent rejects it, `file` is read for a new one."""

    def key_of_file() -> AgentKeys | None:
        with suppress(Refused):
            return AgentKeys.weak(derive_key(load_config(Path(file)).secret, config.scope))
        return None

    return Keyring(AgentKeys.weak(derive_key(config.secret, config.scope)), key_of_file)
