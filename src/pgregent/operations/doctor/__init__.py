"""`pgregent doctor` finds risks to a cluster's data and availability. Begin with `examine.py`.

Each agent answers requests about its own member (`endpoints.py`, `member.py`). The command, or an
agent for its metrics, its verdict (`regular.py`) and its web page, puts the answers and the
statuses into a `facts.Cluster`. The pure functions in `checks/` turn that into findings; their
package's docstring says how to add one. Those that need only a status are in health/live.py.

If a check needs a fact that `Cluster` lacks, add it to the first of these types that fits:

- `BackupStatus` (core/types/backup_status.py), if it concerns backups. The agent's `BackupWatch`
  refreshes it regularly, and the metrics can show it.
- `Problem` (a kind in core/types/problem_kinds.py), if the core or `pgregent why` must know it at
  once. The agent watches for it all the time, mostly in
  postgres/monitor/. The docstring of problem_kinds.py lists the steps.
- `Unapplied` (agent/unapplied.py), if a configured setting is not in effect. `pgregent edit-config`
  and `pgregent reload` report these too.
- `Facts` (facts.py, filled by gather.py and queries.py), if a quick read finds it. Facts are
  gathered every two minutes, and for visitors of the web page.
- `Probes` (probe_results.py, filled by probes/run.py), if it takes a slow trial, such as a start or
  a login to each database. The probes run every hour, and for the command.

Agents of older releases leave a new field out, so give it a default that causes no finding.
"""
