# The agent of the primary dies and is started again: no failover happens.
nodes 3
kill agent of old
wait 0.7
start old
  old resume
settle
  never any election
