"""Checks that no two members' configuration files use the same address."""

from collections.abc import Iterator, Mapping

from pgregent.core.errors import Refused
from pgregent.member.config.schema import AgentConfig
from pgregent.member.config.types import HostPort


def check_distinct_addresses(configs: Mapping[str, AgentConfig]) -> None:
    """Raise Refused if two members of a cluster advertise the same address, as after a file was
    copied. `configs` is keyed by file name. Two files may describe the same member."""
    errors: list[str] = []
    known: dict[tuple[str, str, str, HostPort], tuple[str, str, str]] = {}
    for file, config in configs.items():
        for section, key, address in _addresses(config):
            place = (config.namespace, config.scope, section, address)
            member, where, other_key = known.setdefault(place, (config.name, file, key))
            if member != config.name:
                errors.append(
                    f"{file}: {key}: found {address}, which is also {other_key} in {where}: give "
                    "each member its own address"
                )
    if errors:
        raise Refused("\n".join(errors))


def _addresses(config: AgentConfig) -> Iterator[tuple[str, str, HostPort]]:
    """Yield section, key and value of each address that other members connect to."""
    for section, given in (("postgresql", config.postgresql), ("restapi", config.restapi)):
        key = "listen" if given.connect_address is None else "connect_address"
        yield section, f"{section}.{key}", given.address
