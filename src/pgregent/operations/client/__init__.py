"""Requests operations from agents, and follows them to their end.

`target.Target` is the cluster that a command acts on, and its `ask` sends a request.
"""
