"""The requests that `switch-cluster` sends to the agents of both sites."""

from collections.abc import Mapping
from dataclasses import dataclass

from pgregent.common.messages import signing
from pgregent.common.messages.request import Request
from pgregent.common.ports.postgres import UnloggedTables
from pgregent.operations.standby_cluster.switch.decisions.answers import (
    ArchiveState,
    Progress,
    Surroundings,
)


@dataclass(frozen=True, kw_only=True)
class LookAround(Request[Surroundings]):
    """Ask what a member sees of its gates, and of the servers in these lists."""

    path = signing.SWITCH_CLUSTER
    action = "look"

    host: str = ""
    port: str = ""


@dataclass(frozen=True, kw_only=True)
class ReportProgress(Request[Progress]):
    path = signing.SWITCH_CLUSTER
    action = "progress"

    originals: Mapping[str, int] | None = None
    """For a member of the new site: the logical slots to which it first advances its copies."""


@dataclass(frozen=True, kw_only=True)
class CheckArchive(Request[ArchiveState]):
    """A leader also brings the record of the archive's owner up to date."""

    path = signing.SWITCH_CLUSTER
    action = "archive"


@dataclass(frozen=True, kw_only=True)
class FindUpstreamUnlogged(Request[UnloggedTables]):
    """Find the unlogged tables of an upstream that has no agents."""

    path = signing.SWITCH_CLUSTER
    action = "unlogged"
