"""Reads and validates the configuration file and the dynamic configuration.

The entry points are `load.py` and `dynamic.py`. `schema.py` lists the file's keys.
"""
