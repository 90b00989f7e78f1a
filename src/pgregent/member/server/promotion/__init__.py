"""Promotes a standby, and prepares a handover so that the promotion is quick and does no harm.

The entry point is `promotion.py`.
"""
