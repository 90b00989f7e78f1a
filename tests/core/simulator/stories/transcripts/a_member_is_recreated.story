# A standby loses its data and saved state: it does not count until it streams.
nodes 3
lose data and state of s1
start s1
  s1 rejoin the data directory is empty; cloning
  old rule s1 is streaming
settle
