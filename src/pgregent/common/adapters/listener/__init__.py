"""An HTTP port that anybody may reach, and that nobody can make hold much memory or time.

`site.Site` accepts the connections. `budget.py` decides which of them must go, and `turns.py` which
is served next. Refusing each newcomer to a full port was rejected, because health checks and other
agents are newcomers too.
"""
