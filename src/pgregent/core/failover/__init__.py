"""Detects a failed primary, collects votes, and chooses the new primary.

A failover begins in `detection.py`, and ends with `election.choose_winner`.

No single candidate runs the election, because that candidate could fail. Any member that sees
enough votes records the winner.

After PostgreSQL has crashed, a failover takes these steps:

1. The guard (server/process/guard) sees the postmaster exit: `PostgresExited`.
2. primary/restart.py and heartbeats/heartbeat.py inform the other agents with the effect `Publish`.
3. In detection.py, `PeerHeard` leads to a suspicion. After mere silence, `WriteRegister` would
   start an election.
4. In early_votes.py and voting.py, each member requests `Seal`. The result is its vote.
5. In election.py, `choose_winner` picks the new primary, and `WriteRegister` records it.
6. In primary/promotion.py and serving.py, the winner requests `Promote`, `ApplySyncSet` and
   `Barrier`.
7. primary/admission.py and routing/routes.py let the entry point route clients to the new primary.
"""
