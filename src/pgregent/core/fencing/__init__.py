"""Limits how long a primary may serve without confirmation.

Begin with `lease.py`. `guard.py` turns the lease into orders for PostgreSQL's parent process.

There is no leader key that expires, because failovers would wait for it, and safety would depend on
clocks. Heartbeats renew the short lease, and one write revokes it: a renewal through the DCS would
need several writes a second. A majority of the standbys cannot renew the asynchronous lease,
because an election would then need a majority too, and a last standby could not take over.
"""
