"""Sends generated statements to Ancho's PostgreSQL port and to a temporary PostgreSQL, and compares the answers."""

import argparse
import re
import sys
from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field, replace
from decimal import ROUND_HALF_UP, Context, Decimal
from enum import Enum

import psycopg
from oracle.postgres import server

from . import declared_types
from .comparison import Rows, Value, mismatch, normalized
from .dml import Statement, Write
from .modes import JOINS, POSTGRESQL
from .relational import Query, Select
from .runner import STATEMENTS_PER_SEED
from .storage import Command, StoredTable
from .syntax import Dialect

# Both servers get the same text, so a replacement need not keep the meaning.
_SPELLINGS = (
    (r"\bDOUBLE\b", "FLOAT"),
    (r"\bTINYINT\b", "SMALLINT"),
    (r"\bVARCHAR\b", "TEXT"),
    (r"\bTRY_CAST\b", "CAST"),
    (" XOR ", " # "),
    (r"\b[\d.]+e0\b", r"\g<0>::float"),
    (r"\bLEFT (SEMI|ANTI) JOIN\b", "LEFT JOIN"),
    (r"\b(contains|ends_with)\(", "starts_with("),
    (r"\b(?:first|last)_value(?=\([\w.]+ ORDER BY)", "max"),
)
# Ancho sorts strings by their bytes, and knows the cases of all letters.
_DATABASE = "CREATE DATABASE generated TEMPLATE template0 LC_COLLATE 'C' LC_CTYPE 'C.UTF-8'"
_LAST_PLACE = Decimal("1e-24")
# Of the compared statements. The others are refused, or differ as the manual lists.
_MIN_AGREED_SHARE = 0.97


class Outcome(Enum):
    """How a comparison ended."""

    SKIPPED = "not compared, as PostgreSQL has no definite answer"
    AGREED = "same result"
    BOTH_FAILED = "same SQLSTATE"
    REFUSED = "refused with 0A000"
    UNORDERED = "a cast that may fail did so on one server, or in another row"
    ROUNDED = "same result at 24 decimal places"
    DIFFERENT = "different"


_SAME = (Outcome.AGREED, Outcome.BOTH_FAILED)


@dataclass(frozen=True)
class Answer:
    """A result, or an error."""

    sqlstate: str = ""
    message: str = ""
    columns: tuple[tuple[str, int], ...] = ()
    count: int = 0
    rows: Rows = field(default_factory=list)


def _spelled(sql: str) -> str:
    for pattern, replacement in _SPELLINGS:
        sql = re.sub(pattern, replacement, sql)
    return sql


def _answer(connection: psycopg.Connection, sql: str) -> Answer:
    try:
        cursor = connection.execute(_spelled(sql).encode())
    except psycopg.DatabaseError as error:
        if error.sqlstate is None:
            raise
        return Answer(error.sqlstate, str(error))
    columns = tuple((column.name, column.type_code) for column in cursor.description or ())
    rows = [tuple(map(normalized, row)) for row in cursor] if columns else []
    return Answer(columns=columns, count=cursor.rowcount, rows=rows)


def _script(stored: StoredTable, with_layout: bool) -> Iterator[str]:
    # PostgreSQL has no INSERT OR REPLACE, so the steps are those of a table without a key.
    keyless = replace(stored.table, primary_key=())
    yield f"DROP TABLE IF EXISTS {keyless.name}"
    yield (stored if with_layout else replace(stored, options=(), clauses=())).statements(Dialect.ANCHO)[0]
    for step in stored.steps:
        if with_layout or not isinstance(step, Command) or step.changes_rows:
            yield from step.statements(keyless, Dialect.ANCHO)


def _load(connection: psycopg.Connection, tables: Sequence[StoredTable], with_layout: bool) -> Answer:
    """The first failure, if there is one."""
    for sql in (sql for stored in tables for sql in _script(stored, with_layout)):
        if (answer := _answer(connection, sql)).sqlstate:
            return replace(answer, message=f"{answer.message} in {_spelled(sql)}")
    return Answer()


def _without_aliases(statement: Statement) -> Statement:
    if not isinstance(statement, Query) or not isinstance(statement.body, Select):
        return statement
    items = tuple(replace(item, aliased=False) for item in statement.body.items)
    order = tuple(replace(key, by_name=False) for key in statement.order)
    return replace(statement, body=replace(statement.body, items=items), order=order)


def _rounded(value: Value) -> Value:
    if isinstance(value, Decimal) and value.is_finite():
        return value.quantize(_LAST_PLACE, ROUND_HALF_UP, Context(prec=1000))
    return value


def _judged(expected: Answer, actual: Answer, sql: str, order: Sequence[int] = ()) -> tuple[Outcome, str]:
    if expected.sqlstate != actual.sqlstate:
        states = {expected.sqlstate, actual.sqlstate}
        outcome = Outcome.REFUSED if actual.sqlstate == "0A000" else Outcome.DIFFERENT
        if "TRY_CAST" in sql and states <= {"", "22003", "22P02"}:
            outcome = Outcome.UNORDERED
        return outcome, f"SQLSTATE {actual.sqlstate!r} {actual.message}, expected {expected.sqlstate!r}"
    if expected.columns != actual.columns:
        return Outcome.DIFFERENT, f"columns {actual.columns}, expected {expected.columns}"
    if difference := mismatch(expected.rows, actual.rows, order):
        rounded = [tuple(map(_rounded, row)) for row in expected.rows]
        return Outcome.DIFFERENT if mismatch(rounded, actual.rows, order) else Outcome.ROUNDED, difference
    if expected.count != actual.count:
        return Outcome.DIFFERENT, f"{actual.count} rows changed, expected {expected.count}"
    return Outcome.BOTH_FAILED if actual.sqlstate else Outcome.AGREED, ""


def _examine(ancho: psycopg.Connection, oracle: psycopg.Connection, statement: Statement) -> tuple[Outcome, str]:
    sql = statement.sql(Dialect.ANCHO)
    if re.search(r"\b(SEMI|ANTI) JOIN\b", sql) and sql.count(" OVER (") > 1:
        return Outcome.SKIPPED, "as a left join it repeats rows, which two windows may number differently"
    expected = _answer(oracle, sql)
    if expected.sqlstate.startswith(("42", "0A")):
        return Outcome.SKIPPED, expected.message
    if isinstance(statement, Query):
        return _judged(expected, _answer(ancho, sql), sql, statement.sorted_outputs)
    verdict = _judged(expected, _answer(ancho, sql), sql)
    read = f"SELECT * FROM {statement.table}"
    stored = _judged(_answer(oracle, read), _answer(ancho, read), read)
    return stored if verdict[0] in _SAME and stored[0] != Outcome.AGREED else verdict


def _compared(counts: Counter[Outcome]) -> int:
    return counts.total() - counts[Outcome.SKIPPED]


def _run(ancho: psycopg.Connection, oracle: psycopg.Connection, arguments: argparse.Namespace) -> Counter[Outcome]:
    counts: Counter[Outcome] = Counter()
    mode, seed = JOINS if arguments.joins else POSTGRESQL, arguments.seed - 1
    for connection in (oracle, ancho):
        for sql in declared_types.SCRIPT:
            connection.execute(sql.encode())
    while _compared(counts) < arguments.statements and counts[Outcome.SKIPPED] < arguments.statements + 100:
        seed += 1
        database = mode.database(seed)
        if (failure := _load(oracle, database.stored, with_layout=False)).sqlstate:
            counts[Outcome.SKIPPED] += STATEMENTS_PER_SEED
            print(f"-- seed {seed} is skipped: {failure.message}")
            continue
        if (failure := _load(ancho, database.stored, with_layout=True)).sqlstate:
            counts[Outcome.DIFFERENT] += 1
            print(f"-- seed {seed}, while its tables are made: {failure.message}")
            continue
        for number in range(1, STATEMENTS_PER_SEED + 1):
            if _compared(counts) == arguments.statements:
                break
            statement = mode.generate(database, seed, number).statement
            statement = _without_aliases(statement) if number % 2 else statement
            outcome, detail = _examine(ancho, oracle, statement)
            counts[outcome] += 1
            if outcome not in (*_SAME, Outcome.SKIPPED):
                sql = _spelled(statement.sql(Dialect.ANCHO))
                print(f"-- seed {seed}, statement {number}: {outcome.value}: {detail}\n{sql};", flush=True)
                if isinstance(statement, Write):
                    # The servers may hold different rows from here on.
                    break
    return counts


def main() -> int:
    """Returns 0 if no answer differs, and nearly all are the same."""
    parser = argparse.ArgumentParser(prog="python -m generator.postgresql", description=__doc__)
    parser.add_argument("--url", required=True, help="Ancho's postgresql:// URL; tables gen0 to gen4 are replaced")
    parser.add_argument("--seed", type=int, default=1, help="the first seed")
    parser.add_argument("--statements", type=int, default=500, help="how many statements to compare")
    parser.add_argument("--joins", action="store_true", help="generate joins of 3 to 7 tables")
    arguments = parser.parse_args()
    with server() as postgres:
        postgres.execute(_DATABASE)
        address = f"{postgres.address} dbname=generated options=-cTimeZone=UTC"
        with (
            psycopg.connect(address, autocommit=True, prepare_threshold=None) as oracle,
            psycopg.connect(arguments.url, autocommit=True, prepare_threshold=None) as ancho,
        ):
            counts = _run(ancho, oracle, arguments)
    print(*(f"{outcome.value}: {counts[outcome]}" for outcome in Outcome), sep="\n")
    print(f"compared: {_compared(counts)} of {counts.total()}")
    same = sum(counts[outcome] for outcome in _SAME)
    return int(counts[Outcome.DIFFERENT] > 0 or same < arguments.statements * _MIN_AGREED_SHARE)


if __name__ == "__main__":
    sys.exit(main())
