"""Usage: client.py asyncpg|sqlalchemy HOST PORT

Runs transactions until it is killed, and prints the outcome of each.
"""
import asyncio
import itertools
import sys
import time

driver, host, port = sys.argv[1:]


async def run_asyncpg():
    import asyncpg

    conn = None
    for n in itertools.count():
        await asyncio.sleep(0.005)
        row = f"asyncpg-{n}"
        try:
            conn = conn or await asyncpg.connect(host=host, port=port, database="postgres", ssl="require")
            async with conn.transaction():
                await conn.execute("insert into transactions values ($1)", row)
            print("ok", row, flush=True)
        except Exception as error:
            print("error", row, repr(error), flush=True)
            if conn:
                conn.terminate()
            conn = None


def run_sqlalchemy():
    import sqlalchemy

    engine = sqlalchemy.create_engine(
        f"postgresql+psycopg2://{host}:{port}/postgres?sslmode=require", pool_pre_ping=True)
    for n in itertools.count():
        time.sleep(0.005)
        row = f"sqlalchemy-{n}"
        try:
            with engine.begin() as conn:
                conn.execute(sqlalchemy.text("insert into transactions values (:row)"), {"row": row})
            print("ok", row, flush=True)
        except Exception as error:
            print("error", row, repr(error), flush=True)


if driver == "asyncpg":
    asyncio.run(run_asyncpg())
else:
    run_sqlalchemy()
