# SIGTERM to the primary's agent: it switches over, without an election.
nodes 3
leave old
  any register because old is shutting down
    new primary accepting writes
  never any election
start old
  old follow
settle
