"""Keeps a copy of a cluster from archiving, backing up or expiring in its original's archive.

`guard.py` is the entry point, and `decisions/ownership.py` decides. pgBackRest's own `stop` command
was rejected for holding WAL back, because it also stops the original on a shared host. pgBackRest
has no documented way to store a file, so the owner's record is an annotation of a backup.
"""
