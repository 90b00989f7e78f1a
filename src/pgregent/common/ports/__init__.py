"""Defines the interfaces that an agent needs from outside, which the adapters implement.

The main ones are `postgres.py`, `dcs.py` and `peers.py`.
"""
