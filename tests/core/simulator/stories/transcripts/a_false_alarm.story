# The standbys get no heartbeats from a healthy primary: it cancels their election.
nodes 3
mute old
wait 12
heal old
settle
