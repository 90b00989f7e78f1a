"""Reaches the DCS and the other agents, and reports the results to the core.

Each folder implements an interface of `ports`. The loose modules are what they share with
`postgres` and `entry`: the clock, DNS, HTTP, TLS and processes.
"""
