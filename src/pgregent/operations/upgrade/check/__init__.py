"""Checks on one member whether an upgrade would succeed. The entry point is `job.run_check`.

`member` takes the steps. `obstacles` and `sort_orders` decide without I/O; `host` looks at files,
and `new_server`, `logins` and `rehearsal` try the new programs.
"""
