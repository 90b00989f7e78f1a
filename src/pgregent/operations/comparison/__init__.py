"""Compares what servers give their clients: all parameters, and the access rules.

Begin with `decisions/differences.py`, which compares two `Setup`s. Each agent describes its own
server (`member.py`). `pgregent doctor` and a switchover (`client.py`) report the differences, and
`pgregent equalize` removes them (`equalize.py`). `decisions/with_upstream.py` applies the same
comparison to a standby cluster and its upstream.

Agents that copy the primary's settings by themselves were rejected: a difference may be intended,
and a member's file is its operator's. Overriding that file with ALTER SYSTEM was rejected too,
because later changes of the configuration would then have no effect.
"""
