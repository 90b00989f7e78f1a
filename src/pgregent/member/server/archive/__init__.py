"""Keeps the WAL archive complete across failovers and stops.

The entry point is `completeness.Archiving`. `directory.py` implements `pgregent wal-archive`.
"""
