"""Maintains Patroni's keys in the DCS, for the tools that use them.

The entry points are `writer.py`, and `failover_key.py` for the requests that tools write there.
"""
