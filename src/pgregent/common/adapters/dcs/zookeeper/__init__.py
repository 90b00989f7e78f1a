"""Uses ZooKeeper as the DCS. The entry point is `store.py`."""
