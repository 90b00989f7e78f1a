"""Limits how long a primary may serve without confirmation.

Begin with `lease.py`. `guard.py` turns the lease into orders for PostgreSQL's parent process.
"""
