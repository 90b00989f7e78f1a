"""Finds and runs PostgreSQL's programs and the operator's scripts.

The entry points are `installation.py`, `tools.py` and `scripts.py`.
"""
