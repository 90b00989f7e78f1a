"""Creates the cluster's register, follows it, and recreates it after the DCS has lost it.

Begin with `view.py`, which takes in the news from the DCS and from peers.
"""
