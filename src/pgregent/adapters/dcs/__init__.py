"""Stores the register and the members' keys in a distributed configuration store (DCS).

Each product's `store.py` implements `ports/dcs.py`, and `local.py` does so for `pgregent up`.
`agent/open_dcs.py` opens the configured one.
"""
