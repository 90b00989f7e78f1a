"""Defines the values that an agent stores, observes and sends. Begin with `register.py`."""
