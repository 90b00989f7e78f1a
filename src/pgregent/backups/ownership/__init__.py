"""Keeps a copy of a cluster from archiving, backing up or expiring in its original's archive.

`guard.py` is the entry point, and `decisions/archive_claim.py` decides. pgBackRest's own
`stop` command was rejected for holding WAL back, because it also stops the original on a shared
host. Annotations were rejected as the owner's record, because they expire with their backups.
"""
