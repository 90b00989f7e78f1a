"""Defines the requests and answers that commands and agents exchange. Begin with `request.py`.

A feature with a package of its own keeps its messages there.
"""
