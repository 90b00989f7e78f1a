"""Observes the server and its disks.

The entry points are `observer.Observer` for the server's state, and `health.HealthChecks` for the
slower checks.
"""
