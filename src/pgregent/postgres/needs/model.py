"""What a host needs for a server's data."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import Enum, auto

from pgregent.common.utilities.sizes import format_size
from pgregent.core.errors import Refused, Unavailable
from pgregent.postgres.collations.model import Affected, Collation

LIBDIR = "$libdir"


class Kind(Enum):
    LIBRARY = auto()
    LOCALE = auto()
    EXTENSION = auto()
    """Its scripts. Only a major upgrade needs them: a copy of the data works without."""
    FILE = auto()


class Source(Enum):
    SETTING = auto()
    """A server-wide parameter, whose name is the need's `user`."""
    DEFAULT = auto()
    """A setting of ALTER ROLE or ALTER DATABASE."""
    SLOT = auto()
    DATA = auto()
    """A database, or an object in it."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Need:
    kind: Kind = field(kw_only=False)
    name: str = field(kw_only=False)
    source: Source = Source.DATA
    user: str = ""
    """What needs it, for people."""
    database: str = ""
    version: str = ""
    """The installed version of an extension."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Space:
    """The bytes in a tablespace's directory; an empty `directory` is the data directory."""

    directory: str
    size: int


@dataclass(frozen=True, slots=True, kw_only=True)
class Needs:
    major: int
    version: int = 0
    """The server's server_version_num; 0 if it does not run."""
    items: tuple[Need, ...] = ()
    """The libraries are in the order in which a server loads them."""
    library_path: str = LIBDIR
    spaces: tuple[Space, ...] = ()
    collations: tuple[Collation, ...] = ()
    affected: tuple[Affected, ...] = ()
    """What the other version of PostgreSQL reads differently, if `read_needs` was given one."""
    skipped: Mapping[str, Refused | Unavailable] = frozendict()
    """The databases that could not be read, each with the error."""

    def names(self, kind: Kind) -> tuple[str, ...]:
        """Return the distinct names of one kind, as people write them."""
        names = {one.name.removeprefix(f"{LIBDIR}/") for one in self.items if one.kind is kind}
        return tuple(sorted(names))

    def require_all_databases(self) -> None:
        """Raise the error of the first database that could not be read."""
        for error in self.skipped.values():
            raise error

    def __str__(self) -> str:
        parts = (
            f"PostgreSQL {self.major}",
            *(f"the library {name}" for name in self.names(Kind.LIBRARY)),
            *(f"the locale {name}" for name in self.names(Kind.LOCALE)),
            *self.names(Kind.FILE),
            *(f"{format_size(one.size)} in {one.directory or 'data_dir'}" for one in self.spaces),
        )
        return ", ".join(parts)
