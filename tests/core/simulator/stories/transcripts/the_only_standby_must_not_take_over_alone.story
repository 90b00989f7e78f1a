# The sync set has shrunk to the primary: no standby can take over, so it restarts in place.
nodes 2
kill node s1
  old rule commits wait for no standby
wait 2
kill postgres of old
  old primary restarted as the primary
  never any election
start s1
settle
