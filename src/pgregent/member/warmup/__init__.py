"""Gives a new primary a warm cache. Begin with `cache/service.py`.

The warmup only reads the core's state, so it never decides an election. Its work runs in threads.

An ANALYZE of the changed tables after a promotion was rejected. It makes one vacuum of each table
come sooner, but under a steady load, queries were no faster and tables no smaller.
"""
