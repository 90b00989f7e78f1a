"""Runs `pgregent` with seconds in place of the hour for which it waits for a program or script."""

from pgregent.cli.main import main
from pgregent.member.server.process import long_scripts
from pgregent.postgres.programs import tools

if __name__ == "__main__":
    tools.IDLE_TIMEOUT_S = 5.0
    # A script that was killed like a program would never be reported.
    long_scripts.REPORTED_AFTER_S = 8.0
    main(prog_name="pgregent")
