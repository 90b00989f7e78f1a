"""Finds what depends on a library's sort order, and whether that order changes.

`in_use.collations_in_use` reads a database, `trial.try_definitions` asks a server with other
programs or libraries, and `changes.compare` tells the difference. `release_changes` lists what
PostgreSQL itself has changed, and `computed.affected` finds what depends on that. `stale` keeps the
record of indexes that must be rebuilt. They need only sessions of a superuser.
"""
