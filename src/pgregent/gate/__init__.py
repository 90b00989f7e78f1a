"""The gate's process, which is the same in `up`, in the Helm chart and on an application's host.

`main.py` is the entry point. `adapters/entry` forwards the connections, and `core/routing` decides
where they go. To restart without closing sessions, the gate passes its sockets on: waiting for the
sessions was rejected, because a pool's sessions never end, and TLS hides their transactions.
"""
