"""What an operator does with a running cluster. Each feature's folder has both the command's side
and the side that an agent runs."""
