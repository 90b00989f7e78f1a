"""Judges pgBackRest's backups with pure functions. The entry point is `usable.flaw_of`."""
