"""The checks that an agent repeats on its own member.

To add one, add a `Check` here, and its kind to member/health/finding_kinds.py. `pgregent doctor`,
the metrics, the verdict and the web page then show its findings.
"""

from pgregent.core.types import problem_kinds as kinds
from pgregent.core.types.observation import PgState
from pgregent.member.server.monitor import checksums, locales, unsafe_settings, wraparound
from pgregent.member.server.monitor.check import RUNNING, Check


def member_checks() -> tuple[Check, ...]:
    """Return the checks for one member. Some of them remember what they have read."""
    return (
        Check(
            name="checking the configuration files",
            kind=kinds.MEMBER_UNFIT,
            roles=RUNNING,
            interval=unsafe_settings.CHECK_EVERY,
            run=unsafe_settings.find_reload_error,
            delay=unsafe_settings.CHECK_AFTER,
            follows_reloads=True,
            is_announced=True,
        ),
        Check(
            name="checking synchronous_commit",
            kind=kinds.DURABILITY_REDUCED,
            roles=RUNNING,
            interval=unsafe_settings.CHECK_EVERY,
            run=unsafe_settings.find_async_commits,
            delay=unsafe_settings.CHECK_AFTER,
            follows_reloads=True,
            is_announced=True,
        ),
        Check(
            name="checking default_transaction_read_only",
            kind=kinds.READ_ONLY,
            roles=RUNNING,
            interval=unsafe_settings.CHECK_EVERY,
            run=unsafe_settings.ReadOnlyFiles().find,
            delay=unsafe_settings.CHECK_AFTER,
            follows_reloads=True,
            is_announced=True,
        ),
        Check(
            name="checking the locales",
            kind=kinds.LOCALE_MISSING,
            roles=RUNNING,
            interval=locales.LIST_EVERY,
            run=locales.MissingLocales().find,
            delay=locales.LIST_EVERY / 2,
            outlasts_server=True,
            is_announced=True,
        ),
        Check(
            name="checking the age of transaction IDs",
            kind=kinds.WRAPAROUND,
            roles=(PgState.PRIMARY,),
            interval=wraparound.CHECK_EVERY,
            run=wraparound.find_old_ids,
            delay=wraparound.CHECK_AFTER,
            is_announced=True,
        ),
        Check(
            name="looking for checksum failures",
            kind=kinds.CHECKSUM_FAILURE,
            roles=RUNNING,
            interval=checksums.CHECK_EVERY,
            run=checksums.find_failures,
            delay=checksums.CHECK_EVERY,
            outlasts_server=True,
            is_announced=True,
        ),
    )
