"""Starts, stops and reconfigures the running server.

The entry points are `supervisor.Supervisor` and `live_config.LiveConfig`.
"""
