"""Makes sure that no session is left of a server whose postmaster has exited.

A stopped server proves less: sessions outlive a killed postmaster until the guard has killed them,
and the agent also takes a lost connection to the guard for an exit. No wait is long enough, since
the guard may be delayed. Only the result of a `Stop` shows that no session is left.

A decision needs this if it tells others that an uncleanly stopped server commits nothing more. An
action on the data directory, such as a start or the search for the end of WAL, does not, because
its adapter asks the guard first.
"""

from pgregent.core.effects import Stop
from pgregent.core.requests import request
from pgregent.core.state import State


def ensure_sessions_ended(state: State) -> bool:
    """Kill what may be left of the stopped server. Returns whether no session is left."""
    if not state.server.has_no_sessions:
        request(state, Stop(immediate=True))
    return state.server.has_no_sessions
