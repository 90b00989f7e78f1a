"""Decides which standbys commits wait for, and in which sites. Begin with `sync_sets.py`."""
