"""The gate's process, which is the same in `up`, in the Helm chart and on an application's host.

`main.py` is the entry point. `choice.py` decides which cluster the gate follows, `core/routing`
where that cluster's clients go, and `proxy` forwards them. Two designs were rejected. Inferring a
successor from timers sent commits to the wrong cluster, so the clusters say who replaces whom.
Waiting for the sessions before a restart never ends with a pool, so the gate passes its sockets on.
"""
