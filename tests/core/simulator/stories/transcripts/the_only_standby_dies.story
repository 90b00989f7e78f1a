# With two nodes a standby that is gone leaves the sync set at once, so that writes continue.
nodes 2
kill node s1
  old rule s1 is unavailable; now commits wait for no standby
wait 3
  never any election
start s1
  old rule s1 is streaming
settle
