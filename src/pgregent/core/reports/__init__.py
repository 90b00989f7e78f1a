"""Derives facts from the state for commands, metrics and the web page. `step` does not call it.

`forecast.py` says what a failure would do. What an operator should do about it is in member/health.
"""
