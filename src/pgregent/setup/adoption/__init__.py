"""Adopts a Patroni cluster.

The entry points are `adopt.py` and `check.py`. `setup/release.py` is the way back.
"""
