# The new primary dies too, before the old one is back.
nodes 3
kill postgres of old
  new primary
kill postgres of new
  any postgres_exited
settle
