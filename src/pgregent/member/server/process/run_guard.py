"""Starts the guard, without the rest of pgregent. Its arguments are in `guard.py`.

Python compiles a script at each start, and keeps the memory that this took. For `guard.py` that
would be a quarter of the process, so it is imported from its compiled file instead.
"""

import os
import sys

TYPE_CHECKING = False
if TYPE_CHECKING:
    from pgregent.member.server.process.guard import main
else:
    sys.path.append(os.path.dirname(__file__))
    from guard import main

if __name__ == "__main__":
    main(sys.argv[1:])
