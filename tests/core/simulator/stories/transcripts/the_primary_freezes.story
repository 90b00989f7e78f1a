# The primary's node freezes and thaws after a failover: its guard stops it first.
nodes 3
freeze old
  any suspect no response from primary old
  new primary
wait 15
thaw old
  old says postgres is suspended
settle
