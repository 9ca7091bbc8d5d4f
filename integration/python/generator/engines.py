"""Ancho and DuckDB, holding the same tables."""

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from typing import Protocol

import duckdb
import pyarrow as pa
from oracle.engine import SqlError

from .comparison import Rows, normalized
from .layouts import TABLE_NAMES
from .storage import StoredTable
from .syntax import Dialect


class Connection(Protocol):
    """A database. Both methods raise `SqlError`."""

    def query(self, sql: str) -> pa.Table:
        """The result of a query."""

    def execute(self, sql: str) -> int:
        """Runs a statement and returns the number of rows that it changed."""


class DuckDb:
    """DuckDB in memory, with its default dialect, so that a reproduction runs in its shell as printed."""

    def __init__(self) -> None:
        self._connection = duckdb.connect(config={"threads": 1, "autoinstall_known_extensions": False})

    def query(self, sql: str) -> pa.Table:
        try:
            return self._connection.sql(sql).to_arrow_table()
        except (duckdb.Error, OSError) as error:
            raise SqlError(str(error)) from error

    def execute(self, sql: str) -> int:
        try:
            rows = self._connection.execute(sql).fetchall()
        except duckdb.Error as error:
            raise SqlError(str(error)) from error
        return int(rows[0][0]) if rows else 0


class Engine:
    """A connection with its dialect. It counts statements, which is how shrinking measures its cost."""

    def __init__(self, connection: Connection, dialect: Dialect) -> None:
        self._connection = connection
        self.dialect = dialect
        self.sent = 0

    def rows(self, sql: str) -> Rows:
        """The result of a query."""
        self.sent += 1
        columns = (column.to_pylist() for column in self._connection.query(sql).columns)
        return [tuple(map(normalized, row)) for row in zip(*columns, strict=True)]

    def execute(self, sql: str) -> int:
        """Runs a statement and returns the number of rows that it changed."""
        self.sent += 1
        return self._connection.execute(sql)

    def create(self, stored: StoredTable) -> None:
        """Creates and fills a table, in place of any of that name."""
        for sql in (f"DROP TABLE IF EXISTS {stored.table.name}", *stored.statements(self.dialect)):
            try:
                self.execute(sql)
            except SqlError as error:
                raise SqlError(f"{self.dialect.value} fails on `{sql}`: {error}") from error


class Engines:
    """The engine under test and the oracle."""

    def __init__(self, ancho: Engine, duck: Engine) -> None:
        self.ancho = ancho
        self.duck = duck
        # The tables that no statement has written to since they were created.
        self._unchanged: dict[str, StoredTable] = {}

    def load(self, tables: Sequence[StoredTable]) -> None:
        """Brings these tables to their initial state in both engines."""
        for stored in tables:
            if self._unchanged.get(stored.table.name) != stored:
                self.invalidate(stored.table.name)
                self.duck.create(stored)
                self.ancho.create(stored)
                self._unchanged[stored.table.name] = stored

    def invalidate(self, table: str) -> None:
        """Notes that a table may have been written to."""
        self._unchanged.pop(table, None)

    def drop_tables(self) -> None:
        """Leaves nothing behind in Ancho."""
        for name in TABLE_NAMES:
            self.invalidate(name)
            self.ancho.execute(f"DROP TABLE IF EXISTS {name}")

    @contextmanager
    def duckdb_unoptimized(self) -> Iterator[None]:
        """Switches DuckDB's optimizer off for a while."""
        self.duck.execute("PRAGMA disable_optimizer")
        try:
            yield
        finally:
            self.duck.execute("PRAGMA enable_optimizer")
