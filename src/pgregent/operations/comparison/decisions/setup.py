"""What a server gives its clients, without secrets. This is JSON that other releases read."""

from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass

from pgregent.postgres.conf.hba import Record, parse_record

HBA = "pg_hba"
IDENT = "pg_ident"

DYNAMIC = "the dynamic configuration"
MEMBER_FILE = "the member's file"
ALTER_SYSTEM = "ALTER SYSTEM"
"""The sources of a value. Any other source is the path of a file that PostgreSQL includes."""
OVERRIDES = (MEMBER_FILE, ALTER_SYSTEM)
"""The sources that take precedence over the dynamic configuration."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Rule:
    """A record of pg_hba.conf or pg_ident.conf."""

    text: str
    """The part that may be shown."""
    digest: str = ""
    """Stands for the whole record; empty if `text` is complete."""
    outcome: str = ""
    """Equal for records with the same method and options, whose order therefore does not matter."""
    agent_host: str = ""
    """The record's address, if that is a single host and only the agents' roles match."""
    is_for_agents: bool = False
    """Whether only physical replication or the agents' roles match."""
    open_host: str = ""
    """The record's address, if that is a single host and all databases and roles match."""

    @property
    def fields(self) -> Record:
        """The fields of `text`. The last one may stand for a hidden rest."""
        return parse_record(self.text)

    def is_for_agent_on(self, hosts: Collection[str]) -> bool:
        return bool(self.agent_host) and self.agent_host in hosts


@dataclass(frozen=True, slots=True, kw_only=True)
class Rules:
    """The records of a file, with those of its included files."""

    records: tuple[Rule, ...] = ()
    dynamic_at: int | None = None
    """Where the records of the dynamic configuration begin; None if it has no effect."""
    dynamic_count: int = 0

    @property
    def dynamic(self) -> slice:
        """The positions of the dynamic configuration's records."""
        at = self.dynamic_at or 0
        return slice(at, at + self.dynamic_count)

    def adding(self, first: Iterable[Rule]) -> tuple[Rule, ...]:
        """Return the records once those of the dynamic configuration begin with these."""
        at = self.dynamic.start
        return (*self.records[:at], *first, *self.records[at:])


@dataclass(frozen=True, slots=True, kw_only=True)
class Setup:
    """A server's access rules, and its parameters except those that belong to its host. Names are
    in lower case, and each value has one spelling."""

    values: Mapping[str, str] = frozendict()
    digests: Mapping[str, str] = frozendict()
    """Stands for each value that may be a secret, and is therefore not in `values`."""
    sources: Mapping[str, str] = frozendict()
    """Where each parameter is set; it is left out if it has its default."""
    hba: Rules = Rules()
    ident: Rules = Rules()
    key_id: str = ""
    """Digests are made with a key, and can be compared only if this is equal."""
    file: str = ""
    """The path of the member's file; empty if it has none."""
    hosts: tuple[str, ...] = ()
    """The names and addresses of an upstream's hosts; empty for a member."""

    @property
    def access(self) -> dict[str, Rules]:
        return {HBA: self.hba, IDENT: self.ident}

    def rules(self, name: str) -> Rules:
        return self.access[name]
