"""Routes clients to the members.

`gate.py` is pgregent's own proxy. `haproxy.py` and `pgbouncer.py` control those programs.
"""
