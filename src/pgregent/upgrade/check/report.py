"""What one member's check of an upgrade has found."""

from dataclasses import dataclass, field


@dataclass(slots=True, kw_only=True)
class Report:
    """`blockers` prevent the upgrade; `notes` need the operator's attention. `moves`: the server
    runs from another directory now. `seconds` is how long pg_upgrade took for the schema's copy."""

    running: str = ""
    version: str = ""
    is_major: bool = False
    moves: bool = False
    checksums: bool = False
    uses_tls: bool = False
    seconds: float = 0.0
    blockers: list[str] = field(default_factory=list[str])
    notes: list[str] = field(default_factory=list[str])
