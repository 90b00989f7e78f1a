"""A client with psycopg; see test_sessions.py."""

import sys
from contextlib import nullcontext

import psycopg

url, statements, rounds = sys.argv[1:]
options = {} if statements == "named" else {"prepare_threshold": None}
clients = {factor: psycopg.connect(url, autocommit=True, **options) for factor in (2, 3)}
try:
    for number in range(int(rounds)):
        for factor, conn in clients.items():
            with conn.transaction() if number % 2 else nullcontext():
                print(conn.execute(f"SELECT %s::int * {factor}", [number]).fetchone()[0])
except psycopg.Error as error:
    print(f"error {error.sqlstate}")
