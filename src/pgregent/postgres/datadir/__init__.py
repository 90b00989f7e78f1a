"""Reads and changes the files of a server: its slots, its archive status and its log.

It also runs pg_rewind on them, measures their disks, and finds the Debian clusters that name them.
"""
