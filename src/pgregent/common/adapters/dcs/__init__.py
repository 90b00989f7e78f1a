"""Stores the register and the members' keys in a distributed configuration store (DCS).

Each product's `store.py` implements `ports/dcs.py`, and `local.py` does so for `pgregent up`.
`agent/open_dcs.py` opens the configured one.

The DCS's locks and leases are not used for decisions, because they differ between products. Every
DCS has compare-and-swap.
"""
