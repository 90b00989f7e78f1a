"""Gives autovacuum back what it forgets in a promotion or a crash: each table's changed rows.

Begin with `service.AutovacuumKeeper`. No function sets those counts, but ANALYZE estimates the dead
rows again. The visibility map, which is replicated, shows which tables need that.

Copying the old primary's counts was rejected: they would miss the last changes before a crash, and
only a second autovacuum could act on them. So was a VACUUM for the counts that ANALYZE does not
restore: for a table without a visibility map, it writes the table's whole size as WAL.
"""
