"""Runs the core for one member, and keeps that member's state and configuration.

The entry point is `loop.Agent`: it takes an event, calls the core, saves the durable state, and
executes the effects.

`execute.py`, `dcs_link.py` and `server_poller.py` call the adapters.
"""
