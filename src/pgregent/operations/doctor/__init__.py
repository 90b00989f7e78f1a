"""`pgregent doctor` finds risks to a cluster's data and availability. Begin with `examine.py`.

Each agent answers requests about its own member (`endpoints.py`, `member.py`). The command, or an
agent for its metrics, its verdict (`regular.py`) and its web page, puts the answers and the
statuses into a `facts.Cluster`. The pure functions in `checks/` turn that into findings; their
package's docstring says how to add one. Those that need only a status are in health/live.py.

A new check of one member is a `Check` in member/server/monitor/checks.py, which runs there and
returns findings. Only a comparison between members needs a fact: add it to `facts.Facts`, with a
default that causes no finding, because agents of older releases leave it out.

The `probes` are trials, such as of a start. They return facts, because `rolling` decides from
those too, and because the commands and agents of release 0.7 read them.
"""
