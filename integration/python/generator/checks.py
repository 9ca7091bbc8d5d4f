"""Runs a statement and judges Ancho's answer."""

from collections.abc import Sequence
from dataclasses import dataclass
from enum import Enum

from oracle.engine import SqlError

from .comparison import Rows, mismatch
from .dml import Statement, Write
from .engines import Engine, Engines
from .hints import HINTS
from .partitioning import partition
from .refusals import is_documented_refusal, signature
from .relational import Query
from .statements import Check

# A statement with a larger result costs much and shows no more than a small one.
_MAX_RESULT_ROWS = 20_000


class Outcome(Enum):
    """How a check ended."""

    AGREED = "agreed"
    REFUSED = "refused as documented"
    SKIPPED = "not answered by DuckDB"
    EXPLAINED = "explained difference"
    DIFFERENT = "unexplained difference"


@dataclass(frozen=True)
class Verdict:
    """The result of one check."""

    check: Check
    outcome: Outcome
    # What shrinking preserves: the kind of error, or that the rows are wrong. For an explanation, its name.
    kind: str = ""
    detail: str = ""


def _compared(check: Check, difference: str | None) -> Verdict:
    if difference is None:
        return Verdict(check, Outcome.AGREED)
    return Verdict(check, Outcome.DIFFERENT, "wrong result", difference)


def _failed(check: Check, statement: Statement, error: SqlError) -> Verdict:
    outcome = Outcome.REFUSED if is_documented_refusal(statement, str(error)) else Outcome.DIFFERENT
    return Verdict(check, outcome, signature(str(error)), str(error))


def _skipped(reason: str) -> Verdict:
    return Verdict(Check.DUCKDB, Outcome.SKIPPED, " ".join(reason.split()[:8]), reason)


def _answer(engine: Engine, query: Query, hint: str = "") -> Rows:
    return engine.rows(hint + query.sql(engine.dialect))


def examine(engines: Engines, statement: Statement, checks: Sequence[Check]) -> list[Verdict]:
    """Runs the checks that apply, up to the first difference. A write stays applied in both engines, or in neither."""
    if isinstance(statement, Write):
        return [_write(engines, statement)]
    try:
        expected = _answer(engines.duck, statement)
    except SqlError as error:
        return [_skipped(str(error))]
    if len(expected) > _MAX_RESULT_ROWS:
        return [_skipped("the result is too large")]
    try:
        actual = _answer(engines.ancho, statement)
    except SqlError as error:
        return [_failed(Check.DUCKDB, statement, error)]

    verdicts: list[Verdict] = []
    for check in checks:
        try:
            if check == Check.DUCKDB:
                verdicts.append(_against_duckdb(engines, statement, expected, actual))
            elif check in HINTS or check == Check.REPEATED:
                again = _answer(engines.ancho, statement, HINTS.get(check, ""))
                verdicts.append(_compared(check, mismatch(actual, again, statement.sorted_outputs)))
            else:
                verdicts += _partitioned(engines.ancho, statement, actual)
        except SqlError as error:
            verdicts.append(_failed(check, statement, error))
        if verdicts and verdicts[-1].outcome == Outcome.DIFFERENT:
            break
    return verdicts


def _against_duckdb(engines: Engines, query: Query, expected: Rows, actual: Rows) -> Verdict:
    difference = mismatch(expected, actual, query.sorted_outputs)
    if difference and _duckdb_contradicts_itself(engines, query, actual):
        return Verdict(Check.DUCKDB, Outcome.EXPLAINED, "DuckDB agrees with its optimizer off", difference)
    return _compared(Check.DUCKDB, difference)


def _duckdb_contradicts_itself(engines: Engines, query: Query, actual: Rows) -> bool:
    with engines.duckdb_unoptimized():
        try:
            return mismatch(_answer(engines.duck, query), actual, query.sorted_outputs) is None
        except SqlError:
            return False


def _partitioned(ancho: Engine, query: Query, actual: Rows) -> list[Verdict]:
    if (split := partition(query)) is None:
        return []
    parts = actual + [row for part in split.parts[1:] for row in _answer(ancho, part)]
    return [_compared(Check.PARTITIONING, mismatch(_answer(ancho, split.whole), split.combine(parts)))]


def _written(engine: Engine, write: Write) -> tuple[int, Rows]:
    """The number of changed rows, and the table afterwards."""
    count = engine.execute(write.sql(engine.dialect))
    return count, engine.rows(f"SELECT * FROM {write.table}")


def _write(engines: Engines, write: Write) -> Verdict:
    engines.duck.execute("BEGIN")
    ending = "ROLLBACK"
    try:
        try:
            wanted, expected = _written(engines.duck, write)
        except SqlError as error:
            return _skipped(str(error))
        try:
            count, actual = _written(engines.ancho, write)
        except SqlError as error:
            return _failed(Check.DUCKDB, write, error)
        ending = "COMMIT"
        engines.invalidate(write.table)
        if difference := mismatch(expected, actual):
            return _compared(Check.DUCKDB, f"{write.table} afterwards has {difference}")
        return _compared(Check.DUCKDB, None if count == wanted else f"{count} rows changed, expected {wanted}")
    finally:
        engines.duck.execute(ending)
