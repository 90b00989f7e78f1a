"""Records how long members fall silent, as evidence for the choice of `failover_timeout`.

Begin with `decisions/detector.py`, which says what a stall is. `recorder.py` connects it to the
agent's loop and to the file. Nothing here influences the core, and nothing changes the setting.

Each agent keeps its own record, and readers combine the records. A shared record in the DCS or the
register would need writes at the very time of a fault, and older members would have to preserve it.
"""
