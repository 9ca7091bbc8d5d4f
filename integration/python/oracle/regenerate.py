"""Asks the oracles for the expected results of a file."""

import re
from collections.abc import Mapping
from contextlib import suppress

from .compare import close
from .engine import Engine, SqlError
from .slt import Record, Script
from .translate import translate
from .values import Result

WRITTEN_TABLE = re.compile(
    r"\s*(?:INSERT\s+(?:INTO|OVERWRITE)|DELETE\s+FROM|UPDATE|MERGE\s+INTO|TRUNCATE|ALTER|CREATE(?:\s+OR\s+REPLACE)?)"
    r'\s+(?:TABLE\s+)?(\w+|"[^"]+")',
    re.IGNORECASE,
)


class CaseError(Exception):
    """A record cannot get an expected result as it is written."""


def regenerate(script: Script, oracles: Mapping[str, Engine]) -> tuple[list[str], list[str]]:
    """Updates the records in place; returns the changes and the problems. Records of an absent oracle stay as they are."""
    changes, problems = [], []
    for record in script.records:
        before = record.lines()
        try:
            _decide(record, oracles)
        except CaseError as error:
            problems.append(record.describe(str(error)))
        if not record.is_query and record.error is None:
            _follow(record, oracles)
        if record.lines() != before:
            changes.append(record.describe(f"the stored result is not that of {record.oracle}"))
    return changes, problems


def _sql(record: Record, oracle: str) -> str | None:
    return translate(record.equivalents.get(oracle, record.sql), oracle) if oracle in record.engines else None


def _decide(record: Record, oracles: Mapping[str, Engine]) -> None:
    if record.oracle not in oracles or (sql := _sql(record, record.oracle)) is None:
        return
    oracle = oracles[record.oracle]
    try:
        outcome = oracle.query(sql) if record.is_query else oracle.execute(sql)
    except SqlError as error:
        if record.error is None:
            raise CaseError(f"{record.oracle} failed: {error}") from error
        return
    if record.error is not None:
        raise CaseError(f"an error is expected, but {record.oracle} succeeded")
    if isinstance(outcome, Result):
        _store(record, outcome)
    elif record.count is not None:
        record.count = outcome


def _store(record: Record, result: Result) -> None:
    if record.ordered and len(result.rows) > 1 and not re.search(r"\bORDER\s+BY\b", record.sql, re.IGNORECASE):
        raise CaseError("several rows without ORDER BY need `rowsort`")
    rows = result.rows if record.ordered else sorted(result.rows)
    if not _equal_but_for_rounding(record, result.types, rows):
        record.types, record.rows = result.types, rows


def _equal_but_for_rounding(record: Record, types: str, rows: list[list[str]]) -> bool:
    """The last digits of a double depend on the machine; they are no reason to rewrite a file."""
    if record.types != types or list(map(len, record.rows)) != list(map(len, rows)):
        return False
    cells = (cell for old, new in zip(record.rows, rows, strict=True) for cell in zip(types, old, new, strict=True))
    try:
        return all(old == new or (letter == "R" and close(old, new)) for letter, old, new in cells)
    except ValueError:
        return False


def _follow(record: Record, oracles: Mapping[str, Engine]) -> None:
    """Runs a statement on the oracles that do not decide it. One that disagrees loses the table, and cannot judge by it."""
    for name, oracle in oracles.items():
        if name == record.oracle or (sql := _sql(record, name)) is None:
            continue
        with suppress(SqlError):
            count = oracle.execute(sql)
            if record.count in (None, count):
                continue
        if table := WRITTEN_TABLE.match(sql):
            with suppress(SqlError):
                oracle.execute(f"DROP TABLE IF EXISTS {table[1]}")
