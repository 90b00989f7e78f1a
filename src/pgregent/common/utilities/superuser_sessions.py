"""The rule for all that pgregent runs as a superuser in a database that a user may own.

That user can set the database's `search_path` and `role`, and can create functions, operators and
types that match better than PostgreSQL's own. So:

- Each session has `SETTINGS`. If it cannot, because a pooler shares it or an operator runs it, each
  name and operator in its statements is qualified with `pg_catalog`.
- No query reads a user's table: planning it would evaluate functions in the table's indexes, and
  the name may have become a view's. COPY and ANALYZE of a table do neither as the superuser.
- No function is called in a schema in which a user may create another of that name.
"""

from collections.abc import Mapping

SETTINGS: Mapping[str, str] = {"role": "none", "search_path": "pg_catalog"}
SET_STATEMENTS = " ".join(f"SET {name} = {value};" for name, value in SETTINGS.items())
"""The beginning of a script for psql, which is due again after each change of the connection."""
