"""An application, which application.py runs in a pod. It has no timeouts of its own, and connects
again after each error. For each acknowledged commit it prints the session, the key and the time.

The arguments are the sessions' names. Those that begin with "service" connect to $SERVICE.
"""

import os
import signal
import sys
import threading
import time
import uuid

import psycopg

_PAUSE_S = 0.2
_stopping = threading.Event()


def _commit(connection: psycopg.Connection, session: str) -> None:
    key = uuid.uuid4().hex
    connection.execute("INSERT INTO orders VALUES (%s)", [key])
    os.write(1, f"{session} {key} {time.monotonic()}\n".encode())


def _write(session: str) -> None:
    conninfo = os.environ["SERVICE"] if session.startswith("service") else ""
    while not _stopping.wait(_PAUSE_S):
        try:
            with psycopg.connect(conninfo, autocommit=True) as connection:
                while not _stopping.is_set():
                    _commit(connection, session)
                    _stopping.wait(_PAUSE_S)
        except psycopg.Error as error:
            print(session, " ".join(str(error).split()), file=sys.stderr)


def main() -> None:
    # Without a retry: the sidecar has to serve before the application starts, and until it ends.
    with psycopg.connect(autocommit=True) as connection:
        connection.execute("CREATE TABLE IF NOT EXISTS orders (key text)")
    signal.signal(signal.SIGTERM, lambda *_: _stopping.set())
    for session in sys.argv[1:]:
        threading.Thread(target=_write, args=[session], daemon=True).start()
    _stopping.wait()
    time.sleep(2)  # A gate that got the same signal would end meanwhile, as it has no sessions.
    with psycopg.connect(autocommit=True) as connection:
        _commit(connection, "last")


if __name__ == "__main__":
    main()
