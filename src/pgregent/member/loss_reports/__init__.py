"""Keeps the reports of lost data until the operator clears them. Begin with `sharing.py`.

Every member has a copy of each report, so a report outlasts the host that has made it.

Rejected: a key in the DCS, which can be wiped, and may be down when the damage happens.
"""
