"""Reads and writes what the agent has saved about its server's slots and past damage.

`slot_files.py` also reads PostgreSQL's own files of the slots.
"""
