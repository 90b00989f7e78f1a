"""Decides what a member tells its peers, and when. The entry point is `heartbeat.py`."""
