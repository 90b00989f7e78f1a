"""Stops a standby's stream before a vote, and supplies the WAL that a standby lacks.

The entry points are `seal.py`, `catch_up_from_peer.py` and `catch_up_from_archive.py`.
"""
