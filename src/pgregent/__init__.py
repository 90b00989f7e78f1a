"""High availability for PostgreSQL.

`cli/main.py` is the command, and `daemon/main.py` the agent. docs/development.md has a map.
"""

__version__ = "0.7.0"
