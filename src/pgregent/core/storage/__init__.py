"""Keeps a member whose storage is incomplete from running PostgreSQL, voting and taking over.

`parts.py` judges what an adapter has found on the disks. `plan.py` acts on that verdict.
`trust.py` decides whether the operator may declare a disk without its marker to be the right one.
"""
