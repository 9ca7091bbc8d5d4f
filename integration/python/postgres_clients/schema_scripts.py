"""Generated scripts of DDL, DML and savepoints. After each statement: its SQLSTATE, and what two sessions see.

`ANCHO_SCRIPTS=7:8` runs the scripts with the seeds from 7 up to 8.
"""

import os
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from random import Random
from typing import Any

import psycopg
from psycopg.pq import TransactionStatus

from postgres_clients import Observations

Connection = psycopg.Connection[tuple[Any, ...]]

STEPS = 40
TABLES = ["t", "u"]
COLUMNS = ["a", "b", "c", "d", "e"]
TYPES = ["smallint", "integer", "bigint", "varchar(2)", "varchar(8)", "text", "numeric(12,2)"]
CREATE = "CREATE TABLE {} (k integer {}, a integer, b varchar(8) NOT NULL DEFAULT '5')"

READ_COLUMNS = """
SELECT c.relname, a.attname, format_type(a.atttypid, a.atttypmod), a.attnotnull, a.atthasdef
FROM pg_class c JOIN pg_attribute a ON a.attrelid = c.oid
WHERE c.relnamespace = 'scripts'::regnamespace AND c.relkind = 'r' AND a.attnum > 0 AND NOT a.attisdropped
ORDER BY 1, a.attnum
"""
READ_CONSTRAINTS = """
SELECT c.relname, k.conname, k.contype::text, CASE WHEN k.contype <> 'c' THEN pg_get_constraintdef(k.oid) END
FROM pg_constraint k JOIN pg_class c ON c.oid = k.conrelid WHERE c.relnamespace = 'scripts'::regnamespace ORDER BY 1, 2
"""
READ_INDEXES = "SELECT tablename, indexname, indexdef FROM pg_indexes WHERE schemaname = 'scripts' ORDER BY 1, 2"


@dataclass(frozen=True)
class Seen:
    """The catalog and the rows, as one session sees them."""

    columns: list[tuple[Any, ...]]
    constraints: list[tuple[Any, ...]]
    indexes: list[tuple[Any, ...]]
    rows: dict[str, list[str]]


def look(session: Connection) -> Seen:
    columns = session.execute(READ_COLUMNS).fetchall()
    tables = sorted({column[0] for column in columns})
    rows = {table: sorted(map(repr, session.execute(f"SELECT * FROM {table}"))) for table in tables}
    return Seen(columns, session.execute(READ_CONSTRAINTS).fetchall(), session.execute(READ_INDEXES).fetchall(), rows)


class Statements:
    """Makes one statement that mostly fits the catalog. It may still fail on the rows."""

    def __init__(self, random: Random, seen: Seen, step: int) -> None:
        self.random, self.step = random, step
        self.tables = sorted(seen.rows)
        self.table = random.choice(self.tables or TABLES)
        self.types = {column[1]: column[2] for column in seen.columns if column[0] == self.table}
        self.constraints = [row[1] for row in seen.constraints if row[0] == self.table]
        self.indexes = [row[1] for row in seen.indexes if row[0] == self.table and row[1] not in self.constraints]
        # The changes of one statement concern different columns.
        self.old = [name for name in self.types if name != "k"]
        self.new = [name for name in COLUMNS if name not in self.types]

    def take(self, names: list[str]) -> str:
        return names.pop(self.random.randrange(len(names))) if names else "z"

    def value(self) -> str:
        # Every type takes a quoted number. The large ones are too long for some.
        return self.random.choice([*[f"'{self.random.randrange(90)}'"] * 8, "NULL", "'40000'"])

    def add_column(self) -> str:
        rest = self.random.choice(["", "", " DEFAULT '7'", " NOT NULL DEFAULT '3'", " NOT NULL"])
        return f"ADD COLUMN {self.take(self.new)} {self.random.choice(TYPES)}{rest}"

    def retype(self) -> str:
        column, to = self.random.choice([self.take(self.old)] * 7 + ["k"]), self.random.choice(TYPES)
        using = self.random.choice(["", "", f" USING {column}::{to}", f" USING length({column}::text)::{to}"])
        return f"ALTER COLUMN {column} TYPE {to}{using}"

    def change(self) -> str:
        name = f"c{self.step}_{len(self.old)}"
        changes: list[Callable[[], str]] = [
            *[self.add_column, self.retype] * 3,
            lambda: f"DROP COLUMN {self.take(self.old)}",
            lambda: f"DROP COLUMN {self.take(self.old)} CASCADE",
            lambda: f"ALTER COLUMN {self.take(self.old)} {self.random.choice(['SET', 'DROP'])} NOT NULL",
            lambda: f"ALTER COLUMN {self.take(self.old)} {self.random.choice(['DROP DEFAULT', 'SET DEFAULT 9'])}",
            lambda: f"ADD CONSTRAINT {name} CHECK (length({self.take(self.old)}::text) < 5)",
            lambda: f"ADD CONSTRAINT {name} UNIQUE ({self.take(self.old)})",
            lambda: f"DROP CONSTRAINT IF EXISTS {self.take(self.constraints)}",
        ]
        return self.random.choice(changes)()

    def ddl(self) -> str:
        table, absent = self.table, [name for name in [*TABLES, "w"] if name not in self.tables]
        statements: list[Callable[[], str]] = [
            *[lambda: f"ALTER TABLE {table} {self.change()}"] * 9,
            *[lambda: f"ALTER TABLE {table} {self.change()}, {self.change()}"] * 3,
            *[lambda: f"ALTER TABLE {table} RENAME COLUMN {self.take(self.old)} TO {self.take(self.new)}"] * 3,
            lambda: f"ALTER TABLE {table} RENAME TO {self.take(absent)}",
            lambda: f"ALTER TABLE {table} ADD CONSTRAINT p{self.step} PRIMARY KEY (k)",
            lambda: (
                f"CREATE {self.random.choice(['', 'UNIQUE '])}INDEX i{self.step} ON {table} ({self.take(self.old)})"
            ),
            lambda: f"DROP INDEX IF EXISTS {self.take(self.indexes)}",
            lambda: f"DROP TABLE {table}" if len(self.tables) > 1 else CREATE.format(self.take(absent), ""),
        ]
        return self.random.choice(statements)()

    def dml(self) -> str:
        some = f"WHERE k::numeric % 3 = {self.random.randrange(3)}"
        columns = ["k", *[name for name in self.old if self.random.random() < 0.8]]
        values = [f"'{self.step + 10}'", *[self.value() for _ in columns[1:]]]
        insert = f"INSERT INTO {self.table} ({', '.join(columns)}) VALUES ({', '.join(values)})"
        update = f"UPDATE {self.table} SET {self.take(self.old)} = {self.value()} {some}"
        return self.random.choice([insert, insert, insert, update, update, f"DELETE FROM {self.table} {some}"])

    def next(self, status: TransactionStatus, savepoints: list[str]) -> str:
        """Keeps `savepoints` up to date."""
        chance, is_failed = self.random.random(), status == TransactionStatus.INERROR
        if status == TransactionStatus.IDLE:
            savepoints.clear()
            if chance < 0.6:
                return "BEGIN"
        elif savepoints and (is_failed or chance < 0.1):
            at = self.random.randrange(len(savepoints))
            name, is_released = savepoints[at], not is_failed and chance < 0.04
            del savepoints[at + (not is_released) :]
            return f"RELEASE {name}" if is_released else f"ROLLBACK TO {name}"
        elif is_failed or chance > 0.98:
            return "ROLLBACK"
        elif chance > 0.87 or self.step == STEPS - 1:
            return "COMMIT"
        elif chance > 0.72:
            savepoints.append(f"s{self.step}")
            return f"SAVEPOINT s{self.step}"
        return self.ddl() if self.random.random() < 0.6 else self.dml()


def sqlstate(session: Connection, sql: str) -> str | None:
    try:
        session.execute(sql)
    except psycopg.Error as error:
        # Two changes may each fail on the rows. Which is met first depends on the order of the rows.
        is_on_rows = ", A" in sql and (error.sqlstate or "").startswith(("22", "23"))
        return "22 or 23" if is_on_rows else error.sqlstate
    return None


def run_script(own: Connection, other: Connection, seed: int) -> Observations:
    random = Random(seed)
    savepoints: list[str] = []
    own.execute("CREATE SCHEMA scripts")
    for table, key in zip(TABLES, ["PRIMARY KEY", ""], strict=True):
        own.execute(CREATE.format(table, key))
        own.execute(f"INSERT INTO {table} VALUES (1, 10, '1'), (2, NULL, '22'), (3, 30, '3')")
    seen = committed = look(own)
    for step in range(STEPS):
        sql = Statements(random, seen, step).next(own.info.transaction_status, savepoints)
        state = sqlstate(own, sql)
        if own.info.transaction_status != TransactionStatus.INERROR:
            seen = look(own)
        # PostgreSQL has the other session wait for the end of the transaction, so nothing is new to it.
        with suppress(psycopg.errors.LockNotAvailable):
            committed = look(other)
        yield f"script {seed}, step {step}: {sql}", (state, seen, committed)
    own.execute("ROLLBACK")
    own.execute("DROP SCHEMA scripts CASCADE")


def observe(url: str) -> Observations:
    first, end = map(int, os.environ.get("ANCHO_SCRIPTS", "0:12").split(":"))
    own, other = (psycopg.connect(url, autocommit=True, prepare_threshold=None) for _ in range(2))
    with own, other:
        for session in (own, other):
            session.execute("SET search_path = scripts")
        other.execute("SET lock_timeout = '5ms'")
        for seed in range(first, end):
            yield from run_script(own, other, seed)
