# A standby's data directory is gone: it is cloned, as another incarnation.
nodes 3
lose data of s1
  s1 rejoin the data directory is empty; cloning
settle
  old rule s1 is streaming
