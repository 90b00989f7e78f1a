"""Runs pgBackRest, and judges its backups.

`calls.Call` runs it with the options that `command_line.py` finds in a server's commands, and
`output.py` parses its answers. `survey.py` reads the facts by which `decisions/usable.py` judges a
backup. A clone, a repair, the commands and the schedule of backups all apply these rules.
"""
