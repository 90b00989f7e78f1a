"""Reads and writes what the agent has saved about its server's slots and past damage."""
