"""Takes the decisions about backups as pure functions, from facts that the callers have read.

Each decision has its own entry point: `backup_choice.py`, `timeline_choice.py`, `ownership.py` and
`backup_plan.py`. `target.py` defines where a recovery can end.
"""
