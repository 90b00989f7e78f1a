"""Takes, tests and restores backups.

`service.py` serves the `backup` commands, `schedule.py` runs what is due, and `restore/` restores.
They read backups through `repositories/`, and leave their choices to `decisions/`.
`postgres/pgbackrest` finds the usable backups, for `watch.py` and for `runs.py`, which takes new
ones.
"""
