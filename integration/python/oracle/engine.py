"""What the tool needs of a database."""

from typing import Protocol

from .values import Result


class SqlError(Exception):
    """A database refused a statement."""


class Engine(Protocol):
    """A connection to a database."""

    def query(self, sql: str) -> Result:
        """Runs a query, or raises `SqlError`."""

    def execute(self, sql: str) -> int:
        """Runs a statement and returns the number of rows that it changed, or raises `SqlError`."""
