# The primary's PostgreSQL dies: the guard sees it, the standbys elect, it comes back by itself.
nodes 3
kill postgres of old
  old postgres_exited killed
  any suspect old reports that PostgreSQL is down
  any election
  any register was elected, with all acknowledged commits
  new primary
  new rule old is streaming
settle
  never any suspect
