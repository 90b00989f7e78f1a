"""Starts the guard, without the rest of pgregent. Its arguments are in `guard/main.py`.

Python compiles a script at each start, and keeps the memory that this took. So this script is
small, and the guard is imported from its compiled files. Programs find a guard by this file's name
in its command line.
"""

import os
import sys

TYPE_CHECKING = False
if TYPE_CHECKING:
    from pgregent.member.server.process.guard.main import main
else:
    sys.path.append(os.path.dirname(__file__))
    from guard.main import main

if __name__ == "__main__":
    main(sys.argv[1:])
