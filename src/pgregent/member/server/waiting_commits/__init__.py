"""Keeps a cancel request from turning a commit that waits for a standby into a success.

PostgreSQL ends that wait on a cancel request, and reports success with only a warning. A suspended
backend cannot do so. The guard suspends it with `process/guard/suspension.py`. `stalls.py` is the
agent's part, which tells the guard when it need not look for such backends.

These designs were rejected. A proxy that holds cancel requests misses encrypted ones, other ways to
the server, pg_cancel_backend, and statement_timeout in a procedure. Suspending the whole server
stops reads in every short fault. Terminating the backend makes its commit visible, so that a retry
with ON CONFLICT DO NOTHING succeeds without any standby. A module for PostgreSQL would leave no
window, but needs a build for each server.
"""
