"""Checks on one member whether an upgrade would succeed. The entry point is `job.run_check`."""
