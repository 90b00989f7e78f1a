"""Adopts a Patroni cluster or a standalone server, and gives a cluster back to Patroni.

The entry points are `adopt.py`, `check.py`, `release.py` and `conversion/standalone.py`.
"""
