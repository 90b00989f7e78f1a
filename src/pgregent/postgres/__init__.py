"""PostgreSQL as a library: connections, queries, programs and file formats.

It knows no member. `member/server` runs a member's server with it.
"""
