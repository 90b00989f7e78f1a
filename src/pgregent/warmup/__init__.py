"""Brings a new primary to full speed. Begin with `cache/service.py` and `autovacuum/service.py`.

Both only read the core's state, so they never decide an election. Their work runs in threads.
"""
