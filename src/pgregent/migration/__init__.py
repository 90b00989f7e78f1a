"""Adopts a Patroni cluster or a standalone server, and gives a cluster back to Patroni.

The entry points are `adopt.py`, `check.py`, `standalone.py` and `release.py`. `conversion` has what
is particular to a standalone server.
"""
