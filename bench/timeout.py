"""The failover timeout of the benchmarks' synchronous clusters. Their published figures were
measured with it. Asynchronous clusters have their default."""

SHORT_TIMEOUT = {"failover_timeout": 1}
"""For the dynamic configuration."""
