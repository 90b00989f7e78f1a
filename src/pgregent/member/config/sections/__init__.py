"""Defines the larger sections of the configuration file, on the models of `base.py`."""
