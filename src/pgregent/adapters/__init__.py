"""Executes the core's effects in the outside world, and reports the results.

Each folder implements an interface of `ports`. The loose modules are what they share: the clock,
DNS, HTTP, TLS and processes.
"""
