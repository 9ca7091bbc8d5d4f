"""ClickHouse, embedded by `chdb`, as a benchmark peer. The requests are those of `duckdb_peer.py`.

The database is a folder of MergeTree tables without a sort key.
"""

import time
from typing import TYPE_CHECKING, Any

import chdb  # type: ignore[import-not-found]
import pyarrow

# At run time these two stand in front of this program.
if TYPE_CHECKING:
    from clients import run_clients  # noqa: TC004
    from serve import serve  # noqa: TC004

Message = dict[str, Any]

# Standard SQL where ClickHouse's default differs, and Arrow results that need no decompression.
SETTINGS = [
    "SET join_use_nulls = 1",
    "SET group_by_use_nulls = 1",
    "SET aggregate_functions_null_for_empty = 1",
    "SET union_default_mode = 'DISTINCT'",
    "SET intersect_default_mode = 'DISTINCT'",
    "SET except_default_mode = 'DISTINCT'",
    "SET joined_subquery_requires_alias = 0",
    "SET session_timezone = 'UTC'",
    "SET output_format_arrow_compression_method = 'none'",
]


def literal(text: str) -> str:
    return "'" + text.replace("\\", "\\\\").replace("'", "\\'") + "'"


def fetch(connection: Any, sql: str) -> Any:
    return connection.query(sql, "ArrowTable")


def without_time_zones(table: Any) -> Any:
    """ClickHouse gives every timestamp a time zone; the benchmarks' timestamps have none."""
    fields = [
        field.with_type(pyarrow.timestamp(field.type.unit)) if pyarrow.types.is_timestamp(field.type) else field
        for field in table.schema
    ]
    return pyarrow.table(
        [column.cast(field.type) for column, field in zip(table.columns, fields)], pyarrow.schema(fields)
    )


class Peer:
    def open(self, request: Message) -> Message:
        self.database: str = request["database"]
        self.settings = [*SETTINGS, f"SET max_threads = {int(request['threads'])}", *request["settings"]]
        self.timeout: float = request["timeout"] or 0
        self.connection = self.connect(self.timeout)
        return {"version": self.row("SELECT version()")[0]}

    def connect(self, timeout: float) -> Any:
        connection = chdb.connect(self.database)
        for setting in [*self.settings, f"SET max_execution_time = {timeout}"]:
            connection.query(setting)
        return connection

    def row(self, sql: str) -> list[Any]:
        return [column[0].as_py() for column in fetch(self.connection, sql).columns]

    def load(self, request: Message) -> Message:
        # The comment of an empty table names the source, and is written last.
        source = literal(request["source"])
        marks = f"SELECT count() FROM system.tables WHERE name = 'ancho_source' AND comment = {source}"
        fresh = not self.row(marks)[0]
        if fresh:
            loader = self.connect(timeout=0)
            loader.query("DROP TABLE IF EXISTS ancho_source SYNC")
            for name, files in request["tables"].items():
                self.load_table(loader, name, f"file({literal(files)}, Parquet)")
            loader.query(f"CREATE TABLE ancho_source (unused UInt8) ENGINE = Log COMMENT {source}")
            loader.close()
        counts = {name: self.row(f"SELECT count() FROM `{name}`")[0] for name in request["tables"]}
        return {"rows": counts, "loaded": fresh}

    def load_table(self, loader: Any, name: str, files: str) -> None:
        # Nullable columns are slower in ClickHouse, so only those that hold a NULL are declared so.
        described = fetch(loader, f"DESCRIBE {files} SETTINGS schema_inference_make_columns_nullable = 0").to_pylist()
        tests = ", ".join(f"max(isNull(`{column['name']}`))" for column in described)
        nulls = fetch(loader, f"SELECT {tests} FROM {files}").columns
        columns = [
            f"`{column['name']}` {column['type']} {'NULL' if has_null[0].as_py() else 'NOT NULL'}"
            for column, has_null in zip(described, nulls)
        ]
        loader.query(f"DROP TABLE IF EXISTS `{name}` SYNC")
        loader.query(f"CREATE TABLE `{name}` ({', '.join(columns)}) ENGINE = MergeTree ORDER BY tuple()")
        # One thread keeps the order of the rows. Merging now keeps background merges out of the timed runs.
        loader.query(f"INSERT INTO `{name}` SELECT * FROM {files} SETTINGS max_threads = 1")
        loader.query(f"OPTIMIZE TABLE `{name}` FINAL")

    def query(self, request: Message) -> Message:
        start = time.perf_counter()
        table = fetch(self.connection, request["sql"])
        elapsed = time.perf_counter() - start
        table = without_time_zones(table)
        with pyarrow.OSFile(request["result"], "wb") as sink, pyarrow.ipc.new_stream(sink, table.schema) as writer:
            writer.write_table(table)
        return {"ms": elapsed * 1000.0, "rows": table.num_rows}

    def update(self, request: Message) -> Message:
        self.connection.query(request["sql"])
        return {"rows": 0}

    def clients(self, request: Message) -> Message:
        scripts = request["scripts"]
        return run_clients(scripts, [self.connect(self.timeout) for _ in scripts], fetch)


peer = Peer()
operations = {"open": peer.open, "load": peer.load, "query": peer.query, "update": peer.update, "clients": peer.clients}
serve(operations)  # type: ignore[no-untyped-call]
