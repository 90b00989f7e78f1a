"""Checks that writes resume after a fault is healed, and that rows seen on a standby are kept."""

from collections.abc import Iterable

from pgregent.operations.drill.history import Attempt


def progress(acked_times: Iterable[float], healed_at: float, within: float = 2.0) -> list[str]:
    """Return a violation unless an operation was acknowledged `within` seconds after
    `healed_at`."""
    after = [moment - healed_at for moment in acked_times if moment > healed_at]
    if after and min(after) <= within:
        return []
    first = f"the first came after {min(after):.3f} s" if after else "nor ever after"
    return [f"nothing acknowledged within {within:g} s of healing: {first}"]


def seen_and_gone(
    history: Iterable[Attempt], seen: Iterable[int], keys: Iterable[int]
) -> list[str]:
    """Check that each key in `seen`, which a standby showed, is among the final `keys`.

    A key whose insert has an unknown outcome may vanish, because a standby shows a commit before it
    is acknowledged.
    """
    outcomes = {attempt.key: attempt.outcome for attempt in history}
    there = set(keys)
    return [
        f"seen on a standby and not there at the end: {key} ({outcomes.get(key, 'never written')})"
        for key in sorted(set(seen))
        if outcomes.get(key) == "fail" or (key not in there and outcomes.get(key) != "unknown")
    ]
