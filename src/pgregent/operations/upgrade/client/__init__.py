"""The command's side of `pgregent upgrade`. It begins with `checks.check_members`, and continues
with `run` of `major`, `minor` or `rollback`."""
