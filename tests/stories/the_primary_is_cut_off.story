# The primary is cut off from everybody: it is succeeded, and stops when its authority ends.
nodes 3
cut off old
  any suspect no response from primary old
  new primary
  old says the lease has expired
heal old
settle
