"""Finds out whether the disks of the data directory, of pg_wal and of the tablespaces are in place.

The entry point is `monitor.StorageMonitor`. `core/storage` judges what is found.
`old_tablespaces` keeps the tablespaces of a replaced data directory from passing for current ones.
"""
