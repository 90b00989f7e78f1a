"""Implements `pgregent config`. The entry point is `command.py`."""
