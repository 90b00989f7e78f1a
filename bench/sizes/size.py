"""The sizes of a cluster that the benchmark multiplies."""

from dataclasses import asdict, dataclass

FACTOR = 10


@dataclass(frozen=True, slots=True, kw_only=True)
class Size:
    databases: int
    roles: int
    slots: int
    backups: int
    waiting_wal_files: int

    def times(self, factor: int) -> Size:
        return Size(**{name: count * factor for name, count in asdict(self).items()})

    def __str__(self) -> str:
        return (
            f"{self.databases:,} databases, {self.roles:,} roles, {self.slots:,} slots, "
            f"{self.backups:,} backups and {self.waiting_wal_files:,} waiting WAL files"
        )


USUAL = Size(databases=5, roles=500, slots=5, backups=10, waiting_wal_files=100)
