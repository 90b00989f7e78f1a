"""Detects a failed primary, collects votes, and chooses the new primary.

A failover begins in `detection.py`, and ends with `election.choose_winner`.
"""
