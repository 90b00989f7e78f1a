"""The trials that an agent makes for `pgregent doctor`, such as a start of PostgreSQL and logins to
the other members. The entry point is `run.run_probes`."""

TIMEOUT_S = 5.0
"""The time limit of a probe's query."""
