"""Compares the members' WAL, and notices WAL that is lost, damaged or diverged.

Begin with `timelines.py`.
"""
