"""Restores a backup, for the whole cluster or as a local copy.

The command begins in `client.py`. In the agent, `service.py` makes a plan (`plan.py`)
and recovers a new data directory (`prepare.py`). The core then decides on the cut-over.
"""
