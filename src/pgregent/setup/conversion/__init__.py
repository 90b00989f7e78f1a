"""Makes a plain PostgreSQL server the first member of a cluster, and a plain server again.

`plan.py` reads the server, and asks `settings.py`, `access.py` and `needs.py`, which decide without
I/O. `standalone.py` carries a plan out, and `way_back.py` undoes it.

With the folders of `pgregent init`, the hosts can be installed in any order. So their agents wait
(`waiting.py`) until an `install` finds all of them, and asks for the conversion (`installation.py`)
through the DCS (`exchange.py`). Two designs were rejected: an `install` that waits for the other
hosts blocks a loop over the hosts, and an agent that converts as soon as it can restarts the server
while nobody is watching.
"""
