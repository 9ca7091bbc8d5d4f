"""Times short statements through the ADBC Flight SQL driver, and checks every answer.

Arguments: the operation, the cluster's URL, a number of rows, and the seconds to measure for. Prints a JSON object with
the seconds of each run, by what was run, and this process's CPU seconds per run of each turn. The candidates take
turns, and a first turn is not counted.

`lookups` reads the table `numbers`, whose rows are (k, k * 7, 'row k'). `executemany` creates its own tables.
"""

import itertools
import json
import sys
import time
from collections.abc import Callable

import adbc_driver_flightsql.dbapi as flight_sql
import pyarrow as pa
from adbc_driver_manager.dbapi import Connection, Cursor
from pyarrow import flight

Samples = dict[str, list[float]]

# Closing a prepared statement is the least that a Flight SQL server can be asked to do. This is the request, as a
# protobuf `Any` with an empty handle.
CLOSE_TYPE = b"type.googleapis.com/arrow.flight.protocol.sql.ActionClosePreparedStatementRequest"
CLOSE = flight.Action("ClosePreparedStatement", bytes([0x0A, len(CLOSE_TYPE)]) + CLOSE_TYPE)


def in_turns(candidates: dict[str, Callable[[], object]], runs_per_turn: int, seconds: float) -> Samples:
    def turn(samples: Samples) -> None:
        for name, candidate in candidates.items():
            cpu = time.process_time()
            for _ in range(runs_per_turn):
                start = time.perf_counter()
                candidate()
                samples.setdefault(name, []).append(time.perf_counter() - start)
            samples.setdefault(f"{name} CPU", []).append((time.process_time() - cpu) / runs_per_turn)

    turn({})
    timed: Samples = {}
    end = time.perf_counter() + seconds
    while not timed or time.perf_counter() < end:
        turn(timed)
    return timed


def expect(cursor: Cursor, sql: str, parameters: tuple[int] | None, row: tuple[int, ...]) -> None:
    cursor.execute(sql, parameters)
    found = cursor.fetchall()
    if found != [row]:
        raise ValueError(f"{sql} with {parameters} gives {found}, not {row}")


def lookups(connection: Connection, url: str, rows: int, seconds: float) -> Samples:
    keys = (number * 7919 % rows for number in itertools.count())
    with flight.connect(url) as client, connection.cursor() as binding, connection.cursor() as cursor:

        def bound() -> None:
            key = next(keys)
            expect(binding, "SELECT v FROM numbers WHERE k = ?", (key,), (key * 7,))

        def literal() -> None:
            key = next(keys)
            expect(cursor, f"SELECT v FROM numbers WHERE k = {key}", None, (key * 7,))

        candidates: dict[str, Callable[[], object]] = {
            "empty": lambda: list(client.do_action(CLOSE)),
            "list_actions": client.list_actions,
            "bound": bound,
            "literal": literal,
            "constant": lambda: expect(cursor, "SELECT 1", None, (1,)),
        }
        return in_turns(candidates, 50, seconds)


def executemany(connection: Connection, rows: int, seconds: float) -> Samples:
    tuples = [(key, key * 7, f"row {key}") for key in range(rows)]

    def to_arrow() -> pa.RecordBatch:
        return pa.record_batch([list(column) for column in zip(*tuples, strict=True)], names=["k", "v", "t"])

    batch = to_arrow()
    insert = "INSERT INTO bound_rows VALUES (?, ?, ?)"
    tables = ("bound_rows", "ingested_rows")
    with connection.cursor() as cursor:
        for table in tables:
            cursor.execute(f"CREATE TABLE {table} (k BIGINT, v BIGINT, t VARCHAR)")
    with connection.cursor() as binding, connection.cursor() as cursor:
        candidates: dict[str, Callable[[], object]] = {
            "executemany Arrow": lambda: binding.executemany(insert, batch),
            "ingest Arrow": lambda: cursor.adbc_ingest("ingested_rows", batch, mode="append"),
            "executemany tuples": lambda: binding.executemany(insert, tuples),
            "ingest tuples": lambda: cursor.adbc_ingest("ingested_rows", to_arrow(), mode="append"),
        }
        samples = in_turns(candidates, 1, seconds)
    copies = 2 * (len(samples["ingest Arrow"]) + 1)
    with connection.cursor() as cursor:
        for table in tables:
            right = f"SELECT count(*) AS n FROM {table} WHERE v = k * 7 AND t = concat('row ', k) GROUP BY k"
            expect(cursor, f"SELECT count(*), min(n), max(n) FROM ({right})", None, (rows, copies, copies))
            expect(cursor, f"SELECT count(*) FROM {table}", None, (rows * copies,))
    return samples


def main() -> None:
    operation, url, rows, seconds = sys.argv[1:]
    with flight_sql.connect(url, autocommit=True) as connection:
        if operation == "lookups":
            samples = lookups(connection, url, int(rows), float(seconds))
        else:
            samples = executemany(connection, int(rows), float(seconds))
    print(json.dumps(samples))


if __name__ == "__main__":
    main()
