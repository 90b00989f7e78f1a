"""Maintains replication slots on the primary, and their copies on standbys.

The entry point is `manager.MemberSlots`.
"""
