"""Usage: timeouts.py URL DRIVER/TIMEOUT/MODE...

Runs the cases of psycopg and asyncpg, as described in timeouts_test.go.
"""
import asyncio
import contextlib
import os
import sys
import threading

import asyncpg
import psycopg
import psycopg2

SECONDS = 5
INSERT = "insert into transactions values (%s)"
url, *names = sys.argv[1:]


@contextlib.contextmanager
def cancel(conn, seconds):
    timer = threading.Timer(seconds, conn.cancel)
    timer.start()
    yield
    timer.cancel()


async def connect(name):
    """Returns a coroutine function that inserts and commits one row."""
    driver, timeout, mode = name.split("/")
    autocommit = mode == "autocommit"

    if driver == "asyncpg":
        conn = await asyncpg.connect(
            url.partition("?")[0], server_settings={"application_name": name},
            command_timeout=SECONDS if timeout == "command_timeout" else None)

        async def write(row):
            async with contextlib.nullcontext() if autocommit else conn.transaction():
                await conn.execute(INSERT % "$1", row)
    elif driver == "psycopg-async":
        conn = await psycopg.AsyncConnection.connect(url, application_name=name, autocommit=autocommit)

        async def write(row):
            await conn.execute(INSERT, [row])
            await conn.commit()
    else:
        conn = {"psycopg": psycopg, "psycopg2": psycopg2}[driver].connect(url, application_name=name)
        conn.autocommit = autocommit

        async def write(row):
            conn.cursor().execute(INSERT, [row])
            conn.commit()

    async def write_with_timeout(row):
        if timeout == "command_timeout":
            await write(row)
        elif timeout == "asyncio":
            await asyncio.wait_for(write(row), SECONDS)
        else:
            with cancel(conn, SECONDS):
                await write(row)

    return write_with_timeout


async def report(write, row):
    try:
        await write(row)
        line = f"ok {row}\n"
    except Exception as error:
        line = f"error {row} {error!r}\n"
    os.write(sys.stdout.fileno(), line.encode())


async def run(name):
    write = await connect(name)
    await report(write, "before:" + name)
    os.read(sys.stdin.fileno(), 1)
    await report(write, name)
    await asyncio.Event().wait()  # asyncpg sends its cancel request in the background


# Each case has its own event loop, which it may block.
for case in names:
    threading.Thread(target=asyncio.run, args=[run(case)]).start()
threading.Event().wait()
