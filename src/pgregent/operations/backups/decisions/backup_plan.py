"""Decides which backup a repository gets, and how many it keeps."""

from collections.abc import Mapping, Sequence

from pgregent.postgres.pgbackrest.decisions.stanzas import TYPES, StoredBackup, due_types
from pgregent.postgres.pgbackrest.decisions.usable import Assessment

_FIRST_PAUSE_S = 600.0


def types_to_try(
    found: Assessment, due_times: Mapping[str, float], now: float, replaced_at: Sequence[float] = ()
) -> list[str]:
    """Return the types of backup that are due. The next is tried only if one fails, so that a full
    backup that keeps failing does not prevent the differential ones."""
    types = due_types(found.own, due_times)
    if now >= replacement_time(found, due_times, replaced_at) and "diff" not in types:
        types = sorted([*types, "diff"], key=TYPES.index)
    # Without a full backup, pgBackRest takes one whatever the type.
    has_base = any(backup.type == "full" for backup in found.own)
    return types if has_base and effective_type(found, "diff") == "diff" else types[:1]


def replacement_time(
    found: Assessment, due_times: Mapping[str, float], replaced_at: Sequence[float]
) -> float:
    """Return when to take a backup outside of the schedule, because none is usable. The cause may
    last, so the pause doubles with each such backup until the next scheduled one. `replaced_at` has
    the times at which they ended. An operator's own backups do not lengthen the pause."""
    if found.usable is not None:
        return float("inf")
    since = max(due_times.values())
    tried = [at for at in replaced_at if at >= since]
    return max(tried) + _FIRST_PAUSE_S * 2 ** min(len(tried) - 1, 16) if tried else 0.0


def effective_type(found: Assessment, wanted: str) -> str:
    """Return `wanted`, or a more complete type that depends on no unfit backup. pgBackRest builds
    on the newest one, whichever history that belongs to, and whether or not it has its files."""
    unfit = [*found.strays, *found.broken]
    backups = sorted([*found.own, *unfit], key=lambda backup: backup.finished_at)
    fulls = [backup for backup in backups if backup.type == "full"]
    if fulls and fulls[-1] in unfit:
        return "full"
    return "diff" if wanted == "incr" and backups and backups[-1] in unfit else wanted


def may_expire(found: Assessment, new: str) -> bool:
    """Whether old backups may expire after the backup `new`. pgBackRest removes the WAL whose name
    sorts before that of the oldest backup, so beside a copy's backup it could remove ours."""
    return found.usable is not None and found.usable.label == new and not found.has_foreign_backup


def retention_count(options: Mapping[str, str]) -> int:
    """Return how many full backups pgBackRest's retention `options` keep; 0 if they count none."""
    return int(options.get("full", 0)) if options.get("full-type") != "time" else 0


def fulls_to_check(backups: Sequence[StoredBackup], configured: int) -> int:
    """Return how many of a repository's newest full backups must be known to be sound before an
    expiry. `retention` depends on no older one. If the repository has no more full backups than
    `configured`, none of them expires, whatever their condition."""
    return configured if sum(backup.type == "full" for backup in backups) > configured else 0


def unsound_fulls(found: Assessment) -> list[StoredBackup]:
    """Return the full backups that must not count towards the retention."""
    damaged = (backup for backup in found.own if backup.has_checksum_errors)
    return [backup for backup in (*damaged, *found.strays, *found.broken) if backup.type == "full"]


def retention(found: Assessment, configured: int) -> int:
    """Return how many full backups pgBackRest must keep, so that `configured` of them are sound."""
    unsound = unsound_fulls(found)
    sound = [b.finished_at for b in found.own if b.type == "full" and b not in unsound]
    oldest_kept = sound[-configured] if len(sound) >= configured else float("-inf")
    return configured + sum(backup.finished_at >= oldest_kept for backup in unsound)
