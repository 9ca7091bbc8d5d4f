"""DuckDB as a benchmark peer.

Reads one JSON request a line from standard input and answers each with one JSON line on standard
output. A failed request is answered with {"error": ...} and leaves the process ready for the next.

{"op": "open", "database": path, "threads": n, "settings": [statement], "timeout": seconds or null}
    Opens or creates the native database file. Queries are interrupted after the timeout. Answer: {"version": ...}.
{"op": "load", "source": key, "tables": {name: parquet glob}}
    Copies the Parquet files into native tables, unless this database was loaded from the same source
    key before. Answer: {"rows": {name: n}, "loaded": true or false}.
{"op": "query", "sql": text, "result": path or null}
    Runs a query to the end. "ms" covers planning, execution and the conversion to Arrow; writing the
    rows to `result` (an Arrow IPC stream) is not part of it. Answer: {"ms": ..., "rows": n}.
{"op": "update", "sql": text}
    Runs a statement that writes. Answer: {"rows": the count that it reports, or 0}.
{"op": "clients", "scripts": [[text]]}
    Runs the scripts at the same time, each on a connection of its own. Answer: {"ms": the time of all,
    "clients": [[{"ms": ..., "rows": n}]]}.
{"op": "mixed", "queries": [text], "writes": [text], "interval": seconds}
    Repeats the queries while another connection runs one write in each interval. Answer: {"queries": [run],
    "writes": [run]}, where a run is {"start_ms": ..., "ms": ..., "rows": n}.
"""

import threading
import time
from typing import Any

import duckdb
import pyarrow

connection = None
timeout = None
settings = []


def open_database(request):
    global connection, timeout, settings
    timeout = request.get("timeout")
    connection = duckdb.connect(request["database"])
    connection.execute(f"SET threads = {int(request['threads'])}")
    connection.execute("SET enable_progress_bar = false")
    settings = request.get("settings", [])
    for setting in settings:
        connection.execute(setting)
    return {"version": duckdb.__version__}


def scalar(sql):
    # All rows are fetched: DuckDB refuses other work while a result is unfinished.
    return connection.execute(sql).fetchall()[0][0]


def loaded_source():
    known = scalar("SELECT count(*) FROM information_schema.tables WHERE table_name = 'ancho_source'")
    return scalar("SELECT max(source) FROM ancho_source") if known else None


def load(request):
    tables = request["tables"]
    fresh = loaded_source() != request["source"]
    if fresh:
        connection.execute("BEGIN")
        connection.execute("DROP TABLE IF EXISTS ancho_source")
        for name, files in tables.items():
            connection.execute(f'DROP TABLE IF EXISTS "{name}"')
            pattern = files.replace("'", "''")
            connection.execute(f"CREATE TABLE \"{name}\" AS SELECT * FROM read_parquet('{pattern}')")
        connection.execute("CREATE TABLE ancho_source (source VARCHAR)")
        connection.execute("INSERT INTO ancho_source VALUES (?)", [request["source"]])
        connection.execute("COMMIT")
        connection.execute("CHECKPOINT")
    counts = {name: scalar(f'SELECT count(*) FROM "{name}"') for name in tables}
    return {"rows": counts, "loaded": fresh}


def query(request):
    timer = threading.Timer(timeout, connection.interrupt)
    timer.start()
    try:
        start = time.perf_counter()
        table = connection.sql(request["sql"]).to_arrow_table()
        elapsed = time.perf_counter() - start
    finally:
        timer.cancel()
    if request.get("result"):
        with pyarrow.OSFile(request["result"], "wb") as sink:
            with pyarrow.ipc.new_stream(sink, table.schema) as writer:
                writer.write_table(table)
    return {"ms": elapsed * 1000.0, "rows": table.num_rows}


def update(request):
    rows = connection.execute(request["sql"]).fetchall()
    return {"rows": rows[0][0] if rows else 0}


def clients(request):
    cursors = [connection.cursor() for _ in request["scripts"]]
    for cursor in cursors:
        for setting in ["SET enable_progress_bar = false", *settings]:
            cursor.execute(setting)

    def fetch(cursor, sql):
        timer = threading.Timer(timeout, cursor.interrupt)
        timer.start()
        try:
            return cursor.sql(sql).to_arrow_table()
        finally:
            timer.cancel()

    return run_clients(request["scripts"], cursors, fetch)


def mixed(request: dict[str, Any]) -> dict[str, Any]:
    with connection.cursor() as writer:
        writer.execute("SET enable_progress_bar = false")
        return run_mixed(
            request,
            lambda sql: connection.sql(sql).to_arrow_table().num_rows,
            lambda sql: writer.execute(sql).fetchall()[0][0],
        )


OPERATIONS = {"open": open_database, "load": load, "query": query, "update": update, "clients": clients, "mixed": mixed}


def roll_back():
    if connection is not None:
        try:
            connection.execute("ROLLBACK")
        except duckdb.Error:
            pass


serve(OPERATIONS, roll_back)
