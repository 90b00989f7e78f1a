"""Decides, without I/O, whether a host can be adopted or released, and what is then written.

The entry points are `adoption.py` and `release.py`.
"""
