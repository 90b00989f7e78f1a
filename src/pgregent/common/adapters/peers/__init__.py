"""Carries signed heartbeats between agents. The entry point is `channel.PeerChannel`."""
