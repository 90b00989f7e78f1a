"""Forwards clients' connections to the members. Begin with `server.py`."""
