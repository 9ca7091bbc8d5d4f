"""Runs a file on an Ancho cluster."""

import re

import adbc_driver_flightsql.dbapi as flightsql
import adbc_driver_manager
import pyarrow as pa

from . import values
from .compare import difference
from .engine import SqlError
from .slt import Record, Script

TIMEOUT_SECONDS = "60"
# Of an error in the middle of a result, the driver keeps only the message; the kind stands at its beginning.
ERROR_KIND = re.compile(r"\[FlightSQL\] ancho\[(\w+)")
OUTAGES = ("unavailable", "stale_route", "deadline", "unknown", "corrupt", "cancelled")


class Cluster:
    """A Flight SQL connection."""

    def __init__(self, url: str, options: dict[str, str] | None = None) -> None:
        timeouts = {
            f"adbc.flight.sql.rpc.timeout_seconds.{call}": TIMEOUT_SECONDS for call in ("query", "fetch", "update")
        }
        # A lost connection is an outage here, which no test passes.
        session = {"adbc.flight.sql.rpc.call_header.x-ancho-session": "connection"}
        self._database = flightsql.connect(url, db_kwargs=timeouts | session | (options or {}), autocommit=True)

    def query(self, sql: str) -> pa.Table:
        """Runs a query without preparing it."""
        with adbc_driver_manager.AdbcStatement(self._database.adbc_connection) as statement:
            try:
                statement.set_sql_query(sql)
                return pa.RecordBatchReader.from_stream(statement.execute_query()[0]).read_all()
            except (adbc_driver_manager.Error, pa.ArrowException, OSError) as error:
                raise SqlError(str(error)) from error

    def execute(self, sql: str) -> int:
        """Runs a statement without preparing it."""
        with adbc_driver_manager.AdbcStatement(self._database.adbc_connection) as statement:
            try:
                statement.set_sql_query(sql)
                return int(statement.execute_update())
            except adbc_driver_manager.Error as error:
                raise SqlError(str(error)) from error

    def drop_tables(self, script: Script) -> None:
        """Drops the tables that a file creates."""
        for table in script.tables():
            self.execute(f"DROP TABLE IF EXISTS {table}")

    def close(self) -> None:
        """Closes the connection."""
        self._database.close()


def check(cluster: Cluster, record: Record, pin_columns: bool) -> str | None:
    """Runs a record; returns what is wrong, or None."""
    for _ in range(record.repeat):
        try:
            problem = _query(cluster, record, pin_columns) if record.is_query else _statement(cluster, record)
        except SqlError as error:
            problem = _failure(record, str(error))
        if problem:
            return problem
    return None


def _failure(record: Record, message: str) -> str | None:
    if record.error is None:
        return f"failed: {message}"
    kind = ERROR_KIND.search(message)
    if not kind or kind[1] in OUTAGES:
        return f"expected a refusal, got an outage: {message}"
    return None if re.search(record.error, message) else f"expected an error like `{record.error}`, got: {message}"


def _statement(cluster: Cluster, record: Record) -> str | None:
    count = cluster.execute(record.sql)
    if record.error is not None:
        return "expected an error, but it succeeded"
    return None if record.count in (None, count) else f"expected a count of {record.count}, got {count}"


def _query(cluster: Cluster, record: Record, pin_columns: bool) -> str | None:
    table = cluster.query(record.sql)
    if record.error is not None:
        return f"expected an error, got {table.num_rows} rows"
    columns = values.columns(table.schema)
    if pin_columns:
        record.pin_columns(columns)
    problem = difference(values.Result(record.types, record.rows), values.from_arrow(table), record.ordered)
    if not problem and record.columns not in (None, columns):
        return f"expected the columns {record.columns}\n             but got {columns}"
    return problem
