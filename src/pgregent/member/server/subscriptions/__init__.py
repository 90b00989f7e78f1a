"""Protects the subscriptions through which this cluster receives another server's changes.

`durability` makes their commits wait for the synchronous standbys, and `lag` reports those that
cannot keep up. `origins` finds those of extensions such as pglogical, and `gaps` reports those that
may have missed rows in a failover.

Rejected designs:

- Making pglogical's worker wait for the standbys. It overrides every configured synchronous_commit.
  Only a trigger on each subscribed table can change that, and the agent alters no user's table.
- Holding back a copy of the slot on pglogical's provider, which is not this cluster's server.
- Updating pg_subscription from the monitoring connection. That takes no lock on the subscription,
  so a user's ALTER SUBSCRIPTION could fail with "tuple concurrently updated".
- Lowering synchronous_commit again, for an exempt subscription or in asynchronous mode. Nothing
  tells the agent's `on` from the user's.
- Measuring lag with pg_stat_subscription alone. A worker that is behind reads old messages, so the
  view has no recent position of the publisher, and its times grow during a burst too.
"""
