"""Explains the state to commands, metrics and the web page. `step` does not call this package.

`verdict.py` gives the cluster's condition, and `forecast.py` says what a failure would do.
"""
