"""`pgregent doctor` finds risks to a cluster's data and availability. Begin with `examine.py`.

Each agent answers two requests (`endpoints.py`). The command, or the agent that serves the web
page, puts the answers and the statuses into a `facts.Cluster`. The pure functions in `checks/` turn
that into findings; their package's docstring says how to add one.

If a check needs a fact that `Cluster` lacks, add it to the first of these types that fits:

- `BackupStatus` (core/types/backup_status.py), if it concerns backups. The agent's `BackupWatch`
  refreshes it regularly, and the metrics can show it.
- `Problem` (a kind in core/types/problem_kinds.py), if it needs an alert, or if the core or
  `pgregent why` must know it. The agent watches for it all the time, mostly in
  adapters/postgres/monitor/. The docstring of problem_kinds.py lists the steps.
- `Unapplied` (agent/unapplied.py), if a configured setting is not in effect. `pgregent edit-config`
  and `pgregent reload` report these too.
- `Facts` (facts.py, filled by gather.py and queries.py), if a quick read finds it. Facts are
  gathered only on request, so they have no metric. Any visitor of the web page causes a request.
- `Probes` (probe_results.py, filled by probes/run.py), if it takes a slow trial, such as a start or
  a login to each database. Only the command requests the probes.

Agents of older releases leave a new field out, so give it a default that causes no finding.
"""
