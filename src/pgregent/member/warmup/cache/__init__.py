"""Keeps the blocks that the primary has in memory in its successors' page caches too.

Members have the same blocks at the same places, so a map of block numbers is enough. pg_prewarm
was rejected: it needs an extension in each database, its locks conflict with replay, and filling
shared_buffers would evict what a standby's readers use.
"""
