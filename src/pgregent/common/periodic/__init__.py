"""Runs an agent's background work, and reports the work that keeps failing or hangs.

Begin with `runner.Runner`. The core's loop and the heartbeats do not use it. `tasks` is for
single tasks that have no turns.

A turn that exceeds its time limit is reported, but not cancelled. Each request has a timeout of its
own, so such a turn usually waits for a thread in a lost mount, and another turn would only add a
thread.
"""
