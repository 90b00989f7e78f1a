"""The durations of the peer channel, in seconds."""

CONNECT_S = 2.0
"""How long a dialer waits for TCP, TLS and the upgrade to a WebSocket: up to four round trips."""
HANDSHAKE_S = 2.0
"""How long a dialer waits for the challenge, and an agent that accepts for the hello."""
RETRY_S = (0.1, 0.2)
"""The shortest and the longest pause before a dialer tries again, once all attempts have ended."""
REDIAL_S = 0.4
"""How long a dialer waits for an attempt's answer before it begins another one beside it."""
STUCK_AFTER_S = 0.7
"""A link that has been silent for this long counts as stuck, and its dialer tries to replace it.
Agents publish at least twice a second."""
REPEAT_AFTER_S = 0.3
"""A watcher of release 0.7 gets each payload once more after this time, unless a newer one has
followed. It takes a link for stuck after 0.5 s."""
STALLED_S = 10.0
"""A link on which nothing could be sent for this long is ended."""
UNSENT_POLL_S = 0.02
"""How often a sender checks whether the kernel has sent the previous frame."""
PEER_SILENCE_S = 10.0
"""An agent ends its link with a peer that has sent nothing for this long."""
SUBSCRIBER_SILENCE_S = 3.0
"""A subscriber ends its link with an agent that has sent nothing for this long. A subscriber may
send nothing itself, so its kernel would never learn that the agent's host has lost power."""
REVOKED_S = 25.0
"""A peer has about this long to replace a connection whose key is no longer accepted."""
