# The primary is cut off completely: it is replaced, and stops when its lease expires.
nodes 3
cut off old
  any suspect no response from primary old
  new primary
  old says the lease has expired
heal old
settle
