# Agent, guard and PostgreSQL of the primary die at once: the channel closes, nothing listens.
nodes 3
kill node old
  any suspect old has disconnected, and PostgreSQL does not respond
  any election
  new primary
start old
  old follow
settle
