"""Lets a cluster learn that its standby cluster has replaced it. Begin with `notices.py`. Its
decisions are in core/replacement.py, and core/cluster/closing.py keeps writers out.

Rejected: concluding that from a later timeline in the archive, which a rehearsal or a copy has too.
Also rejected: demoting the cluster automatically, which sets aside commits that nobody has seen.
And a read-only primary: sessions can override that, and its subscriptions would go on.
"""
