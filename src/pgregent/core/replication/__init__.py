"""Decides where each standby gets its WAL, and which slots are kept. Begin with `upstream.py`."""
