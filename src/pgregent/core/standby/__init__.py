"""Decides the next action of a member that is not the primary. The entry point is `plan.py`."""
