"""Concurrent clients of a database, one thread each. It is put in front of a peer's own program."""

import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Any


def run_clients(scripts: list[list[Any]], connections: list[Any], run: Callable[[Any, Any], Any]) -> dict[str, Any]:
    """Runs each script on its connection, and closes them. `run` gives a query's rows as an Arrow table."""

    def client(connection: Any, script: list[Any]) -> list[dict[str, float]]:
        runs = []
        for sql in script:
            start = time.perf_counter()
            rows = run(connection, sql).num_rows
            runs.append({"ms": (time.perf_counter() - start) * 1000.0, "rows": rows})
        return runs

    try:
        with ThreadPoolExecutor(len(scripts)) as pool:
            start = time.perf_counter()
            clients = list(pool.map(client, connections, scripts))
            return {"ms": (time.perf_counter() - start) * 1000.0, "clients": clients}
    finally:
        for connection in connections:
            connection.close()
