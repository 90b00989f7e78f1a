"""Runs and observes the member's PostgreSQL server.

The entry point is `local_server.LocalServer`, which implements `ports/postgres.py`.
"""
