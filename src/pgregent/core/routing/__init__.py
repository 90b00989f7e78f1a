"""Decides where clients are sent, and when poolers pause. Begin with `routes.py`."""
