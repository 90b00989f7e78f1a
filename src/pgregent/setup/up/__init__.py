"""Runs a whole cluster on one machine, for `pgregent up`.

`create.py` creates its directory, and `supervise.py` runs its agents.
"""
