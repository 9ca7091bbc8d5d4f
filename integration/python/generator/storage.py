"""A stored table as the steps that make it, so that it can be written in both dialects and shrunk."""

import re
from abc import ABC, abstractmethod
from collections.abc import Iterator
from dataclasses import dataclass, replace

from .schema import Column, Row, Table
from .syntax import Dialect, without


def mentions(sql: str, name: str) -> bool:
    """Whether a name occurs in SQL as a word."""
    return re.search(rf"\b{name}\b", sql) is not None


def _definition(column: Column, dialect: Dialect) -> str:
    type_ = column.type.name if dialect == Dialect.ANCHO else column.type.duckdb
    return f"{column.name} {type_}{'' if column.nullable else ' NOT NULL'}"


class Step(ABC):
    """One write to a table, or one change of how it is stored."""

    @abstractmethod
    def statements(self, table: Table, dialect: Dialect) -> list[str]:
        """Its SQL."""

    def simpler(self) -> Iterator[Step]:
        """Smaller steps that could take its place."""
        return iter(())


@dataclass(frozen=True)
class Insert(Step):
    """Adds rows. With `replaces`, they take the place of rows with the same `id`."""

    rows: tuple[Row, ...]
    replaces: bool = False

    def statements(self, table: Table, dialect: Dialect) -> list[str]:
        names = [column.name for column in table.columns if column.name in self.rows[0]]
        rows = ", ".join(f"({', '.join(row[name] for name in names)})" for row in self.rows)
        insert = f"INSERT INTO {table.name} ({', '.join(names)}) VALUES {rows}"
        if not self.replaces:
            return [insert]
        # With fewer columns, INSERT OR REPLACE would keep the other values.
        if dialect == Dialect.ANCHO and table.primary_key and len(names) == len(table.columns):
            return [insert.replace("INSERT", "INSERT OR REPLACE", 1)]
        return [f"DELETE FROM {table.name} WHERE id IN ({', '.join(row['id'] for row in self.rows)})", insert]

    def simpler(self) -> Iterator[Step]:
        half = len(self.rows) // 2
        if half > 1:
            yield from (replace(self, rows=rows) for rows in (self.rows[:half], self.rows[half:]))
        if half > 0:
            yield from (replace(self, rows=without(self.rows, i)) for i in range(len(self.rows)))


@dataclass(frozen=True)
class BulkInsert(Step):
    """Adds `count` rows that repeat `pattern`, in runs of `run` equal rows, with an `id` from `first` on."""

    pattern: tuple[Row, ...]
    first: int
    count: int
    run: int

    def statements(self, table: Table, dialect: Dialect) -> list[str]:
        columns = [column for column in table.columns[1:] if column.name in self.pattern[0]]
        names = [column.name for column in columns]
        rows = ", ".join(
            f"({', '.join([str(i), *(row[name] for name in names)])})" for i, row in enumerate(self.pattern)
        )
        divided = "/" if dialect == Dialect.ANCHO else "//"
        insert = (
            f"INSERT INTO {table.name} ({', '.join(['id', *names])}) SELECT {', '.join(['i', *names])}"
            f" FROM generate_series({self.first}, {self.first + self.count - 1}) AS series(i)"
            f" JOIN (VALUES {rows}) AS pattern({', '.join(['place', *names])})"
            f" ON place = i {divided} {self.run} % {len(self.pattern)}"
        )
        return [insert]

    def simpler(self) -> Iterator[Step]:
        if self.count > 1:
            yield replace(self, count=max(1, self.count // 16))
            yield replace(self, count=self.count // 2)


@dataclass(frozen=True)
class AddColumn(Step):
    """Adds a column, which the files written before do not have."""

    name: str

    def statements(self, table: Table, dialect: Dialect) -> list[str]:
        columns = (column for column in table.columns if column.name == self.name)
        return [f"ALTER TABLE {table.name} ADD COLUMN {_definition(column, dialect)}" for column in columns]


@dataclass(frozen=True)
class Command(Step):
    """A statement with `{}` for the table. One that only changes how rows are stored is not sent to DuckDB."""

    template: str
    changes_rows: bool = False

    def statements(self, table: Table, dialect: Dialect) -> list[str]:
        return [self.template.format(table.name)] if self.changes_rows or dialect == Dialect.ANCHO else []


@dataclass(frozen=True)
class StoredTable:
    """A table with its layout and its history."""

    table: Table
    options: tuple[str, ...]
    # PARTITION BY and CLUSTER BY.
    clauses: tuple[str, ...]
    steps: tuple[Step, ...]

    def statements(self, dialect: Dialect) -> list[str]:
        """The SQL that creates and fills it."""
        table = self.table
        later = {step.name for step in self.steps if isinstance(step, AddColumn)}
        parts = [_definition(column, dialect) for column in table.columns if column.name not in later]
        suffix: list[str] = []
        if dialect == Dialect.ANCHO:
            parts += [f"PRIMARY KEY ({', '.join(table.primary_key)})"] if table.primary_key else []
            suffix += [f"WITH ({', '.join(self.options)})"] if self.options else []
            suffix += self.clauses
        create = " ".join([f"CREATE TABLE {table.name} ({', '.join(parts)})", *suffix])
        return [create, *(sql for step in self.steps for sql in step.statements(table, dialect))]

    def without_unused_columns(self, sql: str) -> StoredTable:
        """Keeps the columns that `sql`, the layout or a command names."""
        commands = (step.template for step in self.steps if isinstance(step, Command))
        used = " ".join(["id", sql, *self.options, *self.clauses, *self.table.primary_key, *commands])
        columns = tuple(column for column in self.table.columns if mentions(used, column.name))
        return replace(self, table=replace(self.table, columns=columns))

    def simpler(self) -> Iterator[StoredTable]:
        """Variants with less history or a plainer layout, the boldest first."""
        plain = replace(self, table=replace(self.table, primary_key=()), options=(), clauses=())
        inserts = [step for step in self.steps if isinstance(step, Insert) and not step.replaces]
        if inserts:
            empty = {column.name: "NULL" for column in self.table.columns}
            merged = (Insert(tuple(empty | row for step in inserts for row in step.rows)),)
            yield replace(plain, steps=merged)
            yield replace(self, steps=merged)
        yield from (replace(self, steps=without(self.steps, i)) for i in reversed(range(len(self.steps))))
        yield replace(self, table=plain.table)
        yield from (replace(self, clauses=without(self.clauses, i)) for i in range(len(self.clauses)))
        yield from (replace(self, options=without(self.options, i)) for i in range(len(self.options)))
        for i, step in enumerate(self.steps):
            for smaller in step.simpler():
                yield replace(self, steps=(*self.steps[:i], smaller, *self.steps[i + 1 :]))
