# PostgreSQL reports a frozen standby as streaming; the agent does not rely on that.
nodes 2
freeze s1
  old rule s1 is unavailable; now commits wait for no standby
thaw s1
  old rule s1 is streaming
settle
