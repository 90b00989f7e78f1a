"""Connects to PostgreSQL and runs statements.

The entry point is `sql.py`. The statements themselves are in `queries`. `probe.py` checks a
server without a login.
"""
