"""Loads files into a new DuckDB database file, and times it.

Arguments: the database file, `parquet` or `csv`, a path or pattern, the number of threads, and a query over the table
`lineitem` that returns one row of integers. Prints a JSON object: `seconds`, and that row as `checksum`.
"""

import json
import sys
import time

import duckdb

READERS = {"parquet": "read_parquet", "csv": "read_csv"}


def main() -> None:
    database, file_format, files, threads, checksum = sys.argv[1:]
    source = READERS[file_format] + "('" + files.replace("'", "''") + "')"
    with duckdb.connect(database) as connection:
        connection.execute(f"SET threads = {int(threads)}")
        connection.execute("SET enable_progress_bar = false")
        start = time.perf_counter()
        connection.execute(f"CREATE TABLE lineitem AS SELECT * FROM {source}")
        connection.execute("CHECKPOINT")
        seconds = time.perf_counter() - start
        (row,) = connection.execute(checksum).fetchall()
    print(json.dumps({"seconds": seconds, "checksum": row}))


if __name__ == "__main__":
    main()
