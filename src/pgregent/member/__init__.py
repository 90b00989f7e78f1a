"""The running member: its configuration, its server, its agent's loop and its REST API.

The package `daemon` connects these parts.
"""
