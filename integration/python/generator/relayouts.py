"""Repartitions a table while a statement uses it."""

from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, replace
from random import Random

from oracle.engine import SqlError

from .checks import Outcome, Verdict, examine
from .dml import Statement, Write
from .engines import Connection, Engines
from .layouts import Database, other_partitioning
from .refusals import signature
from .statements import Check
from .storage import Command, mentions

_SHARE_OF_QUERIES = 0.25


@dataclass(frozen=True)
class Relayout:
    """One `ALTER TABLE … PARTITION BY`."""

    table: str
    command: Command

    def recorded(self, database: Database) -> Database:
        """The database with this change in its table's history, from which a failure is shrunk."""
        stored = (
            replace(t, steps=(*t.steps, self.command)) if t.table.name == self.table else t for t in database.stored
        )
        return replace(database, stored=tuple(stored))

    def examine(
        self, connection: Connection, engines: Engines, statement: Statement, checks: Sequence[Check]
    ) -> list[Verdict]:
        """Checks a statement during the change. A query runs again afterwards, when its cached plan is outdated."""
        sql = self.command.template.format(self.table)
        engines.invalidate(self.table)
        with ThreadPoolExecutor(1) as pool:
            changed = pool.submit(connection.execute, sql)
            verdicts = examine(engines, statement, checks)
        try:
            changed.result()
        except SqlError as error:
            return [*verdicts, Verdict(Check.DUCKDB, Outcome.DIFFERENT, signature(str(error)), f"{sql}: {error}")]
        if isinstance(statement, Write) or any(verdict.outcome != Outcome.AGREED for verdict in verdicts):
            return verdicts
        return verdicts + examine(engines, statement, (Check.DUCKDB,))


def random_relayout(rng: Random, database: Database, sql: str, is_write: bool) -> Relayout | None:
    """A change of one of the statement's tables, for every write and some queries."""
    tables = [table for table in database.tables if mentions(sql, table.name)]
    if not tables or not (is_write or rng.random() < _SHARE_OF_QUERIES):
        return None
    table = rng.choice(tables)
    return Relayout(table.name, Command(f"ALTER TABLE {{}} PARTITION BY ({other_partitioning(rng, table)})"))
