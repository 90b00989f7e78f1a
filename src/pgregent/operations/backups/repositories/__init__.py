"""Reads and writes the places that hold backups and archived WAL.

Begin with `repository.py`, which says what a restore needs from such a place. `stanza_backups.py`
and `base_backups.py` implement it. Only `postgres/pgbackrest` runs pgBackRest.
"""
