"""Takes the decisions about the members' roles and data, without a clock or I/O.

The entry point is `step.step`, which handles one event and returns the effects to carry out. The
package holds only what `step` needs, and what reads its state.
"""
