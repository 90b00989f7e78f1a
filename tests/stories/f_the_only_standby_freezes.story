# PostgreSQL calls a frozen standby streaming; it is not believed.
nodes 2
freeze s1
  old rule s1 is unavailable; now commits wait for no standby
thaw s1
  old rule s1 is streaming
settle
