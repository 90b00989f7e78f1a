"""The operator's commands that fill a data directory."""

from collections.abc import Mapping
from dataclasses import dataclass


@dataclass(frozen=True, slots=True, kw_only=True)
class ReplicaMethod:
    """A way to fill a new data directory: pg_basebackup, or the operator's `command`."""

    name: str
    command: tuple[str, ...] = ()
    gets_parameters: bool = True
    """Whether the command also gets Patroni's parameters, such as `--scope` and `--datadir`."""
    no_leader: bool = False
    """Whether the command may also run while there is no primary."""
    keep_data: bool = False
    """Whether the command updates an existing data directory."""


@dataclass(frozen=True, slots=True)
class BackupBootstrap:
    """How a new cluster is created from a backup: a command restores it, and a recovery with these
    parameters follows."""

    method: ReplicaMethod
    recovery: Mapping[str, str]
    keep_existing: bool
    """Whether the recovery's parameters that the command leaves in postgresql.auto.conf count."""
