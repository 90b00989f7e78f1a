"""Injects faults into a running cluster, and reports what clients saw. Begin with `run.py`."""
