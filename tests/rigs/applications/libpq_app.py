"""Inserts rows with psycopg and psycopg_pool. running.py describes its settings and output."""

import itertools
import os
import threading
import time

import psycopg
from psycopg_pool import ConnectionPool


def work(pool: ConnectionPool, worker: int) -> None:
    for number in itertools.count():
        key, began = f"{os.environ['APP_NAME']}-{worker}-{number}", time.monotonic()
        try:
            with pool.connection() as connection:
                connection.execute(os.environ["APP_STATEMENT"].replace("?", "%s").encode(), [key])
            os.write(1, f"{key} {worker} {began} {time.monotonic()}\n".encode())
        except psycopg.Error as error:
            os.write(2, f"{time.monotonic()} {error!r}\n".encode())
        time.sleep(float(os.environ["APP_PAUSE"]))


if __name__ == "__main__":
    with ConnectionPool(os.environ["APP_STRING"]) as shared:
        for index in range(1, int(os.environ["APP_WORKERS"])):
            threading.Thread(target=work, args=(shared, index), daemon=True).start()
        work(shared, 0)
