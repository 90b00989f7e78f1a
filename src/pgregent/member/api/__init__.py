"""Serves an agent's REST endpoints, apart from those of the features' own packages.

`server.py` is the web server, and `node.Node` is what endpoints know of their member.
`daemon/features.py` lists all routes.
"""
