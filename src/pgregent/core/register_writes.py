"""Asks the DCS to write the register. The core awaits at most one such write at a time.

Changes: dcs, durable.
"""

from dataclasses import replace

from pgregent.core.effects import WriteRegister
from pgregent.core.minor_releases import with_primary_version
from pgregent.core.state import State
from pgregent.core.timing import TICK
from pgregent.core.types.register import Register


def write_register(state: State, register: Register) -> None:
    """Ask the DCS to replace the newest known register by `register`, with a compare-and-swap. Does
    nothing while another write is pending or has just failed, or the DCS has wrong data. The
    write also records the primary's release, so that no path to a new primary can omit it."""
    if state.dcs.cas is not None or state.dcs.lost or state.dcs.foreign:
        return
    expected = state.register.seq if state.register is not None else 0
    if state.now - state.dcs.cas_failed_at < TICK and expected == state.dcs.cas_expected:
        return
    state.dcs.cas = WriteRegister(expected, with_primary_version(state, register))
    state.dcs.cas_expected = expected
    state.out.append(state.dcs.cas)


def write_new_term(state: State, register: Register) -> None:
    """Write a register that begins a term without an election, as in a switchover. The write may
    succeed without a reply, so the attempt is first saved on disk; core/cluster/lost_register.py
    then knows that this member's copy may be outdated."""
    replaced = state.register.seq if state.register is not None else 0
    if state.durable.handover_seq != replaced:
        state.durable = replace(state.durable, handover_seq=replaced)
    write_register(state, register)
