"""Long work that an agent does for a command: a backup, a step of a restore, an upgrade's check.

The command repeats one request until the job has ended. The first request starts the job, and each
answer has the job's current step or its result (`messages.JobState`). The failure of the job is the
error of the request. The agent's entry point is `table.JobTable`, and the command's is
`follower.Follower`.
"""
