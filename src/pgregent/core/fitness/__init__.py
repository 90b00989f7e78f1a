"""Judges whether a member works, and whether it could take over. Begin with `health.py`."""
