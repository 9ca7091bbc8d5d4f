"""Checks the types and values that other programs find in an exported Parquet file: python -m parquet_export FILE"""

import sys
from datetime import UTC, date, datetime, time

import duckdb
import pyarrow.parquet as pq

AT = datetime.fromisoformat("2024-01-02 03:04:05")

# By column: the type in DuckDB, which ignores the embedded Arrow schema, a literal there, and the value in pyarrow.
EXPECTED: dict[str, tuple[str, str, object]] = {
    "whole": ("TIMESTAMP", "'2024-01-02 03:04:05'", AT),
    "zoned": ("TIMESTAMP WITH TIME ZONE", "'2024-01-02 03:04:05+00'", AT.replace(tzinfo=UTC)),
    "coded": ("TIMESTAMP", "'2024-01-02 03:04:05'", AT),
    "clock": ("TIME", "'03:04:05'", time(3, 4, 5)),
    "born": ("DATE", "'1969-01-02'", date(1969, 1, 2)),
    "nested": ("STRUCT(times TIMESTAMP[])", "{times: ['2024-01-02 03:04:05', NULL]}", {"times": [AT, None]}),
    "mapped": ("MAP(VARCHAR, TIMESTAMP)", "MAP {'k': '2024-01-02 03:04:05'}", [("k", AT)]),
}


def main(path: str) -> None:
    rows = pq.read_table(path)
    for column, (kind, literal, value) in EXPECTED.items():
        sql = f"SELECT typeof({column}), {column} IS NOT DISTINCT FROM CAST({literal} AS {kind}) FROM read_parquet(?)"
        found = duckdb.execute(sql, [path]).fetchall()
        if found != [(kind, True)] or rows[column].to_pylist() != [value]:
            sys.exit(f"{column}: {found} in DuckDB, {rows[column]} in pyarrow")


if __name__ == "__main__":
    main(sys.argv[1])
