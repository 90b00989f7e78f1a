# The rule was shrunk to the primary: nobody can succeed it, it starts again in place.
nodes 2
kill node s1
  old rule commits wait for no standby
wait 2
kill postgres of old
  old primary restarted as the primary
  never any election
start s1
settle
