"""Checks and carries out upgrades of PostgreSQL. `core/upgrade` decides when each step is taken.

The command begins in `client/`, and the agent serves its requests in `endpoints.py`.
"""
