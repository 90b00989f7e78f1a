"""Repairs a member in place: overwrites its data, so that it needs no room for a second copy.

The entry point is `steps.Repair`. After its checks, a repair renames the data directory to
`<data_dir>.in-repair`, and it renames the directory back only once that is complete. So an
interrupted repair leaves a member without data, which nothing can start, not even pg_ctl or an
agent that has lost its state. The directory's existence tells the next clone to continue there.
"""
