# A standby was lost, the sync set shrank, then the primary dies: the other standby takes over.
nodes 3 standby_grace=2.0
kill node s2
  old rule s2 is unavailable; now commits wait for ANY 1 (s1)
wait 2
kill node old
  s1 suspect
  s1 primary
start old
start s2
settle
