"""Carries out one member's steps of a major upgrade. The entry point is `upgrader.Upgrader`.

Standbys are not upgraded by rsync, which needs SSH and stopped standbys. Running standbys can link
their own files, and still take over.
"""
