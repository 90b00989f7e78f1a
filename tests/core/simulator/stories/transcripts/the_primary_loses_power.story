# The power fails: no kernel is left to close connections, so only a timeout detects it.
nodes 3
power off old
  any suspect no response from primary old
  any election
  new primary
start old
settle
