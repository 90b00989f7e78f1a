"""Reads and changes the files of a server: its slots, its archive status and its log."""
