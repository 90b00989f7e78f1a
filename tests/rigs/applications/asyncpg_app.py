"""Inserts rows with SQLAlchemy and asyncpg. running.py describes its settings and output."""

import asyncio
import itertools
import os
import socket
import time

import asyncpg
from sqlalchemy import text
from sqlalchemy.ext.asyncio import AsyncEngine, create_async_engine

_STATEMENT = text(os.environ["APP_STATEMENT"].replace("?", ":key"))


def make_engine() -> AsyncEngine:
    urls = os.environ["APP_STRING"].split()
    if not os.environ["APP_POOL"]:
        return create_async_engine("postgresql+asyncpg://", connect_args={"dsn": urls[0]})
    names = {"asyncpg": asyncpg, "socket": socket, "create_async_engine": create_async_engine}
    names["urls"] = urls
    exec(os.environ["APP_POOL"], names)
    return names["engine"]


async def work(engine: AsyncEngine, worker: int) -> None:
    for number in itertools.count():
        key, began = f"{os.environ['APP_NAME']}-{worker}-{number}", time.monotonic()
        try:
            async with engine.begin() as connection:
                await connection.execute(_STATEMENT, {"key": key})
            os.write(1, f"{key} {worker} {began} {time.monotonic()}\n".encode())
        except Exception as error:
            os.write(2, f"{time.monotonic()} {error!r}\n".encode())
        await asyncio.sleep(float(os.environ["APP_PAUSE"]))


async def main() -> None:
    engine = make_engine()
    opening = (engine.connect().start() for _ in range(engine.pool.size()))
    for opened in await asyncio.gather(*opening, return_exceptions=True):
        if not isinstance(opened, BaseException):
            await opened.close()
    await asyncio.gather(*(work(engine, n) for n in range(int(os.environ["APP_WORKERS"]))))


if __name__ == "__main__":
    asyncio.run(main())
