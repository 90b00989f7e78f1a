"""A client with asyncpg; see test_sessions.py."""

import asyncio
import sys
from contextlib import nullcontext

import asyncpg


async def main(url: str, statements: str, rounds: str) -> None:
    options = {} if statements == "named" else {"statement_cache_size": 0}
    clients = {factor: await asyncpg.connect(url, **options) for factor in (2, 3)}
    try:
        for number in range(int(rounds)):
            for factor, conn in clients.items():
                async with conn.transaction() if number % 2 else nullcontext():
                    # The driver has to look up this array's type, between Parse and Bind.
                    query = f"SELECT ($1::information_schema.cardinal_number[])[1] * {factor}"
                    print(await conn.fetchval(query, [number]))
    except asyncpg.PostgresError as error:
        print(f"error {error.sqlstate}")


asyncio.run(main(*sys.argv[1:]))
