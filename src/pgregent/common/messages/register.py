"""The register as the status shows it, which is also how the DCS stores it.

core/types/register.py explains the fields. A field that has its default value is left out.
"""

from typing import NotRequired, TypedDict


class IncarnationDocument(TypedDict):
    name: str
    id: str


class PositionDocument(TypedDict):
    timeline: int
    lsn: int


class SyncSetDocument(TypedDict):
    writer: IncarnationDocument
    k: int
    members: list[IncarnationDocument]
    strict: NotRequired[bool]
    lease: NotRequired[float]
    retired: NotRequired[bool]


class TermDocument(TypedDict):
    term: int
    writer: IncarnationDocument
    parent: int
    start: int
    why: NotRequired[str]
    at: NotRequired[float]
    lossy: NotRequired[bool]
    after_silence: NotRequired[bool]
    by_vote: NotRequired[bool]
    has_all_wal: NotRequired[bool]
    by_choice: NotRequired[bool]
    by_failback: NotRequired[bool]
    acknowledged_end: NotRequired[PositionDocument]


class UpgradeDocument(TypedDict):
    id: int
    phase: str
    bin_dir: str
    major: int
    term: int
    from_term: int
    round: int
    old_system_id: str
    checkpoint_lsn: NotRequired[int]
    start_lsn: NotRequired[int]
    members: NotRequired[list[IncarnationDocument]]
    why: NotRequired[str]
    kept: NotRequired[str]
    committed_at: NotRequired[float]
    is_rollback: NotRequired[bool]


class RestoreDocument(TypedDict):
    id: int
    member: IncarnationDocument
    term: int
    at: float
    old_primary: IncarnationDocument
    old_system_id: str
    old_until: float
    former_system_ids: NotRequired[list[str]]
    unfenced: NotRequired[list[SyncSetDocument]]
    stopped: NotRequired[list[str]]
    is_undo: NotRequired[bool]


class PromotionDocument(TypedDict):
    kind: NotRequired[str]
    is_confirmed: NotRequired[bool]
    has_subscriptions: NotRequired[bool]
    upstream_host: NotRequired[str]
    upstream_port: NotRequired[str]
    upstream_slot: NotRequired[str]
    system_id: NotRequired[str]
    parent: NotRequired[int]
    term: NotRequired[int]


class DemotionDocument(TypedDict):
    primary: IncarnationDocument
    timeline: int
    checkpoint_lsn: NotRequired[int]


class RegisterDocument(TypedDict):
    seq: int
    round: int
    term: int
    primary: IncarnationDocument
    rules: list[SyncSetDocument]
    electing: bool
    system_id: str
    terms: list[TermDocument]
    why: NotRequired[str]
    released: NotRequired[bool]
    follows: NotRequired[bool]
    plain_slots: NotRequired[bool]
    last_term: NotRequired[int]
    newest_server_version: NotRequired[int]
    upgrade: NotRequired[UpgradeDocument]
    restore: NotRequired[RestoreDocument]
    promotion: NotRequired[PromotionDocument]
    demotion: NotRequired[DemotionDocument]
