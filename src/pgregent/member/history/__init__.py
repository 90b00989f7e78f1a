"""The cluster's history: periods without writes, pauses and changes of the configuration.

`decisions/watch.py` times a period from what an agent learns anyway. The agent of the primary that
ends the period writes it to its event log, so it is recorded once. `decisions/entries.py` turns the
members' events into what commands and the web page show.

Rejected: test commits. They would time every period exactly, but an idle cluster would write WAL
and fill its archive.
"""
