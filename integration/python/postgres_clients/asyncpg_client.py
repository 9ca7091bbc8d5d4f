"""asyncpg, which sends and reads every value in binary."""

import asyncio
import io
import subprocess
import sys
from datetime import UTC, date, datetime, time, timedelta
from decimal import Decimal
from uuid import UUID

import asyncpg

from . import Observations, recipe

COLUMNS = {
    "k int PRIMARY KEY": 1,
    "b boolean": True,
    "n numeric(20,3)": Decimal("-10000.125"),
    "f float8": 0.1,
    "s varchar(5)": "é",
    "y bytea": b"\0\xff",
    "d date": date(2024, 2, 29),
    "t time": time(1, 2, 3, 4),
    "z timestamptz": datetime(1969, 12, 31, 23, 59, 59, 1, UTC),
    "u uuid": UUID(int=7),
    "j jsonb": '{"a":1}',
    "a bigint[]": [1, None],
}


async def use(url: str) -> list[tuple[str, object]]:
    row = list(COLUMNS.values())[1:]
    places = ", ".join(f"${number + 1}" for number in range(len(COLUMNS)))
    seen: dict[str, object] = {}
    async with asyncpg.create_pool(url, min_size=2, max_size=2) as pool:
        await pool.execute(f"CREATE TABLE every ({', '.join(COLUMNS)})")
        await pool.executemany(f"INSERT INTO every VALUES ({places})", [(1, *row), (2, *[None] * len(row))])
        seen["copied"] = await pool.copy_records_to_table("every", records=[(k, *row) for k in range(3, 100)])
        seen["rows"] = await pool.fetch("SELECT * FROM every WHERE k = ANY($1) ORDER BY k LIMIT $2", [1, 2, 3, 4], 3)
        seen["at once"] = await asyncio.gather(
            *(pool.fetchval("SELECT n FROM every WHERE k = $1", k) for k in range(6))
        )
        seen["interval"] = await pool.fetchval("SELECT $1::interval", timedelta(days=-1, microseconds=5))
        seen["arguments"] = await pool.fetchrow(
            "SELECT substr('abc', $1), round(1.25, $2), repeat($3, $4)", 2, 1, "a", 2
        )
        output = io.BytesIO()
        await pool.copy_from_query("SELECT * FROM every WHERE k = $1", 1, output=output, format="csv", header=True)
        seen["csv"] = output.getvalue()
        async with pool.acquire() as connection, connection.transaction():
            seen["deleted"] = await connection.execute("DELETE FROM every WHERE k > $1", 5)
            seen["cursor"] = [found async for found in connection.cursor("SELECT k FROM every ORDER BY k", prefetch=2)]
        async with pool.acquire() as connection:
            seen["before"] = await connection.fetch("SELECT * FROM every WHERE k = 2")
            await connection.execute("ALTER TABLE every ADD COLUMN later int")
            seen["after"] = await connection.fetch("SELECT * FROM every WHERE k = 2")
        await pool.execute("DROP TABLE every, readings")
    return list(seen.items())


def observe(url: str) -> Observations:
    yield "recipe", subprocess.check_output([sys.executable, "-c", recipe("asyncpg")])
    yield from asyncio.run(use(url))
