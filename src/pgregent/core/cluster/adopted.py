"""Recognizes the register of a cluster that has just been adopted."""

from pgregent.core.types.register import Register


def is_untouched(register: Register) -> bool:
    """Whether the register in the DCS is still as `pgregent adopt` wrote it when it took the
    cluster over: no agent has changed it since."""
    if not register.terms or register.seq != register.round:
        return False
    # `pgregent dcs restore` also leaves seq and round equal, but its last term is a skipped one.
    last = register.terms[-1]
    return (last.term, last.why) == (register.term, register.why)
