"""The requests of `pgregent upgrade` and of the standbys during an upgrade, and their answers."""

from dataclasses import dataclass

from pgregent.common.messages import signing
from pgregent.common.messages.json_format import omitted_if_none
from pgregent.common.messages.request import Request, Started
from pgregent.operations.upgrade.check.report import Report


@dataclass(frozen=True, kw_only=True)
class CheckState:
    """The state of a check's job. In its JSON, the result has the name `report`."""

    step: str | None = omitted_if_none()
    report: Report | None = omitted_if_none()

    @property
    def result(self) -> Report | None:
        return self.report


@dataclass(frozen=True, kw_only=True)
class CheckUpgrade(Request[CheckState]):
    """Start or poll the member's check. `run` identifies the command."""

    path = signing.UPGRADE_CHECK

    run: str
    bin_dir: str
    started_at: str


@dataclass(frozen=True, kw_only=True)
class CancelCheck(Request[Started]):
    """End the member's check for the command `run`."""

    path = signing.UPGRADE
    action = "cancel-check"

    run: str


@dataclass(frozen=True, kw_only=True)
class MajorUpgradeRequest(Request[Started]):
    """The base class of the requests about a major upgrade. The upgrade's `id` is the version of
    the register that begins it."""

    path = signing.UPGRADE

    id: int


@dataclass(frozen=True, kw_only=True)
class CheckKeptMember(MajorUpgradeRequest):
    """The primary refuses this if the member `keep` could not stay on the old version."""

    action = "check"

    keep: str = ""


@dataclass(frozen=True, kw_only=True)
class StartMajorUpgrade(MajorUpgradeRequest):
    action = "start"

    bin_dir: str
    major: int
    terminate: bool = False
    """End the sessions that keep a pooler from pausing."""
    keep: str = ""
    """The standby that stays on the old version."""


class AbortMajorUpgrade(MajorUpgradeRequest):
    action = "abort"


class FinishMajorUpgrade(MajorUpgradeRequest):
    action = "finish"


class RollBackMajorUpgrade(MajorUpgradeRequest):
    action = "rollback"


@dataclass(frozen=True, kw_only=True)
class RecordStaleIndexes(Request[Started]):
    """The primary lists the indexes of these collations as stale. The default's name is empty."""

    path = signing.UPGRADE
    action = "record-stale-indexes"

    database: str
    collations: list[str]
    built_by: int = 0
    """Also list those that the primary reads otherwise than this server_version_num."""


@dataclass(frozen=True, kw_only=True)
class FetchCatalogs(Request[Started]):
    """A standby asks for a chunk of the new catalogs. The primary answers `Started` while
    pg_upgrade is running, and afterwards with the signed bytes instead of JSON."""

    path = signing.UPGRADE_FILES
    is_private = True

    id: int
    offset: int

    @property
    def signed_context(self) -> str:
        """The text that the response's signature covers besides the bytes."""
        return f"{self.path} {self.id} {self.offset}"


@dataclass(frozen=True, kw_only=True)
class UseBinDir(Request[Started]):
    """Use another minor version from the next start of PostgreSQL on."""

    path = signing.BIN_DIR

    bin_dir: str
    started_at: str
