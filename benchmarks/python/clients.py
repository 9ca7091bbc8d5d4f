"""Concurrent clients of a database, one thread each. It is put in front of a peer's own program."""

import itertools
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from threading import Event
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


def run_mixed(request: dict[str, Any], read: Callable[[str], int], write: Callable[[str], int]) -> dict[str, Any]:
    """Runs a `MixedLoad` of `src/runner/mixed.rs`. Both functions give the rows of a statement."""
    began = time.perf_counter()
    stopped = Event()

    def timed(run: Callable[[str], int], sql: str) -> dict[str, float]:
        start = time.perf_counter()
        rows = run(sql)
        return {"start_ms": (start - began) * 1000.0, "ms": (time.perf_counter() - start) * 1000.0, "rows": rows}

    def writer() -> list[dict[str, float]]:
        runs = []
        for number, sql in enumerate(request["writes"]):
            if stopped.wait(began + number * request["interval"] - time.perf_counter()):
                break
            runs.append(timed(write, sql))
        return runs

    queries: list[dict[str, float]] = []
    with ThreadPoolExecutor(1) as pool:
        writes = pool.submit(writer)
        try:
            for sql in itertools.cycle(request["queries"]):
                if len(queries) >= len(request["queries"]) and writes.done():
                    break
                queries.append(timed(read, sql))
        finally:
            stopped.set()
        return {"queries": queries, "writes": writes.result()}
