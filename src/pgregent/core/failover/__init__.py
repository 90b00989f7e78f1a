"""Detects a failed primary, collects votes, and chooses the new primary.

A failover begins in `detection.py`, and ends with `election.choose_winner`.

No single candidate runs the election, because that candidate could fail. Any member that sees
enough votes records the winner.
"""
