"""Starts and stops the server's processes.

`guard_client.py` controls the `guard`, which is the postmaster's parent.

The agent is not PostgreSQL's parent, because upgrading an agent would then stop PostgreSQL.
"""
