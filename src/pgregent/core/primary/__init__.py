"""Decides the next action of the member that is the primary. The entry point is `plan.py`."""
