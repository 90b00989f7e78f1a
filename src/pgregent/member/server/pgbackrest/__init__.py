"""Runs pgBackRest, and judges its backups.

`calls.Call` runs it with the options that `command_line.py` finds in a member's commands, and
`output.py` parses its answers. `survey.py` reads the facts by which `decisions/usable.py` judges a
backup. The package lies below `datadir`, so that a clone and a repair apply the same rules as the
commands and the schedule of `backups`: see `replica_backup.py`.
"""
