"""Runs beside a proxy or a pooler, and keeps it informed of the cluster's primary.

The entry points are `haproxy.py` and `pgbouncer.py`.
"""
