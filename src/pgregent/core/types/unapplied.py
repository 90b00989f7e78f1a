"""What an agent reports about a setting that is not in effect. Other releases read it as JSON."""

from dataclasses import dataclass

NOT_APPLIED, OVERRIDDEN, LOCAL = "setting_not_applied", "setting_overridden", "setting_local"
"""Kinds of `Unapplied`. LOCAL is an exception to the configuration that is often intended."""


@dataclass(frozen=True, slots=True)
class Unapplied:
    """A setting that is not in effect. `setting` is empty if it may be any. The text leaves out the
    values, which may contain secrets."""

    kind: str
    setting: str
    text: str
    remedy: str
