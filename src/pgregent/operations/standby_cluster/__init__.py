"""A standby cluster's relation to its upstream: whether it is ready, its promotion, and the switch.

The core decides who leads a standby cluster (`core/cluster/standby_cluster.py`). This package has
what concerns both clusters.
"""
