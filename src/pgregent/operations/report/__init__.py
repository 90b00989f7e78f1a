"""`pgregent report`: one archive from which a maintainer can tell what has happened to a cluster.

The entry point is `collect.py`, which asks the agents and the DCS. `member.py` reads one member's
files: in its agent, or in the command if that agent does not answer. `contents.py` turns the result
into the archive's files.

Secrets are kept out in two ways. `config/shown_values.py` shows only those values of a
configuration that are known to be harmless. `config/masking.py` removes the others from all texts,
first on the member that knows them, and then again in the command. Each agent also points out its
secrets in the others' texts.

Rejected: reading the agent's log where the operator sends it. An agent cannot read its journal or
its container's output, and `log.format` may lack the time. So agents keep `agent/log_copy.py`.
Also rejected: correcting the entries' times by the clocks' offsets, which are known only for now.
"""
