"""PostgreSQL as a library: connections, queries, programs and file formats.

It knows no member: `instance.py` has all that it knows of a server. `member/server` runs a member's
server with it.
"""
