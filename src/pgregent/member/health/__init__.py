"""The one verdict on a cluster, for the web page, `why`, `list`, `top` and `doctor`.

Begin with `judge.py`. It takes findings from two sources. `live.py` derives some from the
heartbeats, so these appear and end at once. The others come from the agents' regular checks, and
carry their time. `planned.py` says which findings are only the effect of planned work.

`finding_kinds.py` defines each kind of finding, with its remedy. `verdict.py` says whether the
cluster accepts writes and, if not, what would help.

Rejected: running the checks more often while a finding is open. A cluster with a lasting warning
would never be idle, so agents repeat them early only while somebody looks.
"""
