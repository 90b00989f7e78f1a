"""Parses the times that an operator types, for all options of the commands."""

import re
from datetime import UTC, datetime, timezone
from zoneinfo import ZoneInfo, available_timezones

from pgregent.core.errors import Refused

# Stricter than `fromisoformat`, which reads 07.49 as a fraction of a second after 07:00. A hyphen
# right after the date could begin a time or an offset.
_TIME = re.compile(
    r"(\d{4}-?(?:\d\d-?\d\d|W\d\d-?\d))(?!-)(?:[ T_](\d\d(?::?\d\d(?::?\d\d(?:[.,]\d+)?)?)?))? ?"
    r"(?:([+-]\d\d(?::?[0-5]\d){0,2})(?: ?[A-Z]{3,5})?|([A-Z][A-Z_/-]*))?"
)


def parse_time(
    text: str, option: str, *, otherwise: str = "", may_be_local: bool = False
) -> datetime:
    """Return the time that `text` names. Raises Refused, also if it could mean several. The message
    names the `option`, and what that accepts `otherwise`."""
    try:
        match = _TIME.fullmatch(" ".join(text.upper().split()))
        if match is None or not (match[3] or match[4] or may_be_local):
            raise ValueError(text)
        found = datetime.fromisoformat(f"{match[1]} {match[2] or '00'}{match[3] or ''}")
        if match[4]:
            readings = _in_zone(found, match[4])
        else:
            readings = [found] if found.tzinfo else _on_this_machine(found)
        if len(readings) == 1:
            readings[0].astimezone(UTC)  # This overflows at the ends of the calendar.
            return readings[0]
    except ValueError, OverflowError:
        raise Refused(
            f"{option}: found {text!r}, expected {otherwise and f'{otherwise}, or '}a date and a "
            "time with its zone or its offset from UTC, as in '2026-12-18 16:52:00+00' or "
            "'2026-12-18 17:52:00 Europe/Berlin'"
        ) from None
    choices = " or ".join(f"'{reading}'" for reading in readings)
    if readings:
        why = f"can mean {choices}"
    elif match[4]:
        why = "names no time zone that is known for that date"
    else:
        why = "does not exist in this machine's time zone, whose clocks skip it"
    raise Refused(f"{option}: {text!r} {why}: give the time with its offset from UTC")


def _on_this_machine(local: datetime) -> list[datetime]:
    """Return what a time without a zone can mean. A change of daylight saving time repeats or skips
    an hour."""
    times = {local.replace(fold=fold).astimezone() for fold in (0, 1)}
    return sorted(time for time in times if time.replace(tzinfo=None) == local)


def _in_zone(local: datetime, zone: str) -> list[datetime]:
    """Return what a local time can mean. Countries share abbreviations such as CST, and a change
    of daylight saving time repeats or skips an hour."""
    if zone in ("Z", "UTC", "GMT"):
        return [local.replace(tzinfo=UTC)]
    keys = (key for key in available_timezones() if "/" not in zone or key.upper() == zone)
    times = [local.replace(tzinfo=at, fold=fold) for at in map(ZoneInfo, keys) for fold in (0, 1)]
    abbreviated = [time for time in times if str(time.tzname()).upper() == zone]
    named = [time for time in times if str(time.tzinfo).upper() == zone]
    # CET is also the name of a zone, which has another offset in summer.
    meant = abbreviated if any(t.tzname() == zone for t in named) else abbreviated + named
    offsets = {offset for time in meant if (offset := time.utcoffset()) is not None}
    return [local.replace(tzinfo=timezone(offset)) for offset in sorted(offsets)]
