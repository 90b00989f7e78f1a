"""Pure functions of the history. They read the core's state, and never change it."""
