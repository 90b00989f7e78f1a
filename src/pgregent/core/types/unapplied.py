"""What an agent reports about a setting that is not in effect. Other releases read it as JSON."""

from dataclasses import dataclass

NOT_APPLIED = "setting_not_applied"
OVERRIDDEN = "setting_overridden"
LOCAL = "setting_local"
"""Why PostgreSQL does not use a setting from pgregent's configuration.

NOT_APPLIED: PostgreSQL has rejected or not yet loaded it, or a file that the agent writes is
outdated or was edited. OVERRIDDEN: ALTER SYSTEM, the command line or another file sets another
value. LOCAL, often harmless: a role or database has its own value, the agent sets a value that
logical slots need, or this server cannot use the parameter or pg_hba.conf line."""
UNSUPPORTED = "setting_unsupported"
"""The configuration has one of Patroni's keys for one role, which pgregent does not apply."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Unapplied:
    """A configured setting that is not in effect. `setting` is its name, or empty if any setting
    may be affected. `text` leaves out the values, which may contain secrets."""

    kind: str
    setting: str
    text: str
    remedy: str
