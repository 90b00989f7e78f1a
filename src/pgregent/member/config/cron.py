"""Schedules in the five fields of crontab(5), in UTC."""

import re
from datetime import UTC, datetime, timedelta

_SHORTHANDS = {
    "@hourly": "0 * * * *",
    "@daily": "0 0 * * *",
    "@midnight": "0 0 * * *",
    "@weekly": "0 0 * * 0",
    "@monthly": "0 0 1 * *",
    "@yearly": "0 0 1 1 *",
    "@annually": "0 0 1 1 *",
}
_MONTHS = ("jan", "feb", "mar", "apr", "may", "jun", "jul", "aug", "sep", "oct", "nov", "dec")
_WEEKDAYS = ("sun", "mon", "tue", "wed", "thu", "fri", "sat")
_FIELDS = ((0, 59, ()), (0, 23, ()), (1, 31, ()), (1, 12, _MONTHS), (0, 7, _WEEKDAYS))
_LONGEST_INTERVAL_DAYS = 8 * 366


def last_due(schedule: str, now: float) -> float:
    """Return the schedule's latest Unix time that is not after `now`. Raises ValueError."""
    words = _SHORTHANDS.get(schedule.strip(), schedule).lower().replace("?", "*").split()
    fields = (_values(word, *field) for word, field in zip(words, _FIELDS, strict=True))
    minutes, hours, days, months, weekdays = fields
    # As in cron, either day suffices if both the day of the month and that of the week are given.
    matches = all if "*" in (words[2], words[4]) else any
    today = datetime.fromtimestamp(now - now % 86400, UTC)
    for day in (today - timedelta(days=back) for back in range(_LONGEST_INTERVAL_DAYS)):
        is_weekday = bool({day.isoweekday(), day.isoweekday() % 7} & weekdays)
        if day.month in months and matches((day.day in days, is_weekday)):
            times = (day.timestamp() + 3600 * h + 60 * m for h in hours for m in minutes)
            if past := [time for time in times if time <= now]:
                return max(past)
    raise ValueError(f"{schedule} names no existing day")


def _values(word: str, low: int, high: int, names: tuple[str, ...]) -> set[int]:
    numeric = re.sub("[a-z]+", lambda name: str(low + names.index(name[0])), word)
    found: set[int] = set()
    for part in numeric.split(","):
        if (match := re.fullmatch(r"(?:\*|(\d+)(?:-(\d+))?)(?:/(\d+))?", part)) is None:
            raise ValueError(f"{part} is not a range")
        first = int(match[1] or low)
        last = int(match[2] or (first if match[1] and not match[3] else high))
        if not low <= first <= last <= high:
            raise ValueError(f"{part} is not within {low}-{high}")
        found.update(range(first, last + 1, int(match[3] or 1)))
    return found
