"""Recognizes the causes of failed logins. libpq gives no SQLSTATE for them, only a text."""

import re

CROWDED = re.compile("max_wal_senders|too many")
"""Matches the error of a login that has found no free connection."""
