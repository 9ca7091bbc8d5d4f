"""DuckDB, in memory."""

import duckdb

from .engine import SqlError
from .values import Result, from_arrow

# Where DuckDB has a setting for it, it behaves as PostgreSQL and Ancho do. One thread makes sums of doubles repeatable.
SETTINGS = {
    "integer_division": "true",
    "default_null_order": "nulls_last_on_asc_first_on_desc",
    "TimeZone": "UTC",
    "threads": "1",
    "autoinstall_known_extensions": "false",
}


class DuckDb:
    """An empty database."""

    def __init__(self) -> None:
        self._connection = duckdb.connect()
        for name, value in SETTINGS.items():
            self._connection.execute(f"SET {name} = '{value}'")

    def query(self, sql: str) -> Result:
        """Runs a query."""
        try:
            relation = self._connection.sql(sql)
            result = from_arrow(relation.to_arrow_table())
        except (duckdb.Error, OSError) as error:
            raise SqlError(str(error)) from error
        # Arrow has no 128-bit integer, so the sum of integers arrives as a decimal.
        letters = zip(result.types, relation.types, strict=True)
        result.types = "".join("I" if kind.id == "hugeint" else letter for letter, kind in letters)
        return result

    def execute(self, sql: str) -> int:
        """Runs a statement."""
        try:
            rows = self._connection.execute(sql).fetchall()
        except duckdb.Error as error:
            raise SqlError(str(error)) from error
        return rows[0][0] if rows and isinstance(rows[0][0], int) else 0

    def close(self) -> None:
        """Frees the database."""
        self._connection.close()
