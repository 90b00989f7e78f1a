"""Creates, clones, rewinds and replaces the data directory.

The entry points are `replacement.Replacement` and `rewind.py`.
"""
