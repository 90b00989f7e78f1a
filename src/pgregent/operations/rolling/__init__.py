"""Changes the members one at a time: for a restart, a minor update, and the chart's updates.

Begin with `procedure.py`. It takes the change as an argument, and leaves each judgment to
`readiness.py` and `obstacles.py`. It runs in the command, and stores nothing: the members' state
says what is left, so a repeated command continues. `member_check.py` runs in the agent, and applies
`obstacles.py` to each restart, whoever has asked for it.
"""
