"""Uses ConfigMaps of Kubernetes as the DCS. The entry point is `store.py`."""
