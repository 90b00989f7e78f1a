"""What an agent reports about a setting that is not in effect. Other releases read it as JSON."""

from dataclasses import dataclass

NOT_APPLIED, OVERRIDDEN, LOCAL = "setting_not_applied", "setting_overridden", "setting_local"
"""The reasons why a configured setting is not in effect (`Unapplied.kind`). LOCAL is a local
exception to the configuration, which the operator has often made on purpose."""


@dataclass(frozen=True, slots=True)
class Unapplied:
    """A configured setting that is not in effect. `setting` is its name, or empty if any setting
    may be affected. `text` leaves out the values, which may contain secrets."""

    kind: str
    setting: str
    text: str
    remedy: str
