"""Carries signed heartbeats between agents. The entry point is `channel.PeerChannel`.

`dialing.py` and `accepting.py` make an authenticated `link`, and `links.py` runs each to its end.
"""
