"""The guard: the process that owns one PostgreSQL server and stops it at the agent's deadline.
It suspends the server with SIGSTOP, which keeps the sessions, or kills it.

`main.py` is the entry point, and `loop.py` the event loop. `server.py` enforces the deadline,
`commands.py` carries out the agent's requests, and `protocol.py` describes them.

The guard is the postmaster's parent and a subreaper, so every orphan of the server becomes its
child. Once waitpid says that the guard has no children (ECHILD), no process of the server is left.

Three rules hold for every file in this folder:

- It imports only the standard library, and its neighbours by relative names. `run_guard.py` imports
  the folder as a package of its own, because the rest of pgregent would cost several megabytes.
  Even `typing` would cost half a megabyte, so it is imported lazily, and only for annotations.
- It imports at its start, because a guard outlives the upgrades of these files.
- It makes no remote call, and while a server runs it touches no file: a frozen disk cannot keep the
  guard from killing the server in time.

Times are in seconds. Deadlines are on CLOCK_BOOTTIME, which runs on while the machine is suspended.
"""
