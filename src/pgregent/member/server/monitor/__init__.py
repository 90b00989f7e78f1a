"""Observes the server and its disks.

The entry points are `observer.Observer` for the server's state, and `checks.member_checks` for
the slower checks.
"""
