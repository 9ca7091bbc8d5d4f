"""Whether rows are the expected ones. `integration/src/slt/compare.rs` applies the same rules."""

import math
from collections.abc import Callable
from decimal import Decimal
from fractions import Fraction

from .values import Result

RELATIVE = 1e-9
SHOWN = 8
NUMBERS = "IDR"

Row = list[str]


def close(expected: str, actual: str, absolute: float = 0.0) -> bool:
    """Whether two cells hold the same floating-point number, up to rounding."""
    if expected == actual or "NULL" in (expected, actual):
        return expected == actual
    return math.isclose(float(expected), float(actual), rel_tol=RELATIVE, abs_tol=absolute)


def same_cell(expected: str, expected_type: str, actual: str, actual_type: str) -> bool:
    """Whether two cells hold the same value."""
    if "NULL" in (expected, actual):
        return expected == actual
    if expected_type in NUMBERS and actual_type in NUMBERS:
        if "R" not in (expected_type, actual_type):
            return Decimal(expected).is_finite() and Fraction(expected) == Fraction(actual)
        # A quotient that is a double in the oracle and a decimal in Ancho is rounded to the decimal's scale.
        scale = len(actual.partition(".")[2]) if actual_type == "D" else 0
        return close(expected, actual, 0.500001 * 10.0**-scale if scale else 0.0)
    if expected_type == actual_type == "P":
        return expected.removesuffix("T00:00:00") == actual.removesuffix("T00:00:00")
    return expected_type == actual_type and expected == actual


def difference(expected: Result, actual: Result, ordered: bool) -> str | None:
    """What differs between two results, or None."""
    if len(expected.types) != len(actual.types):
        return f"expected {len(expected.types)} columns, got {len(actual.types)}"

    def same(left: Row, right: Row) -> bool:
        return len(left) == len(right) and all(map(same_cell, left, expected.types, right, actual.types))

    if ordered:
        first = next(
            (i for i, pair in enumerate(zip(expected.rows, actual.rows, strict=False)) if not same(*pair)), None
        )
        first = min(len(expected.rows), len(actual.rows)) if first is None else first
        missing, extra, what = expected.rows[first:], actual.rows[first:], f"from row {first + 1} on"
    else:
        missing, extra = _unmatched(expected.rows, actual.rows, same)
        what = "rows without a match"
    if not missing and not extra:
        return None
    lines = [f"expected {len(expected.rows)} rows ({expected.types}), got {len(actual.rows)} ({actual.types}); {what}:"]
    lines += ["- " + "\t".join(row) for row in missing[:SHOWN]]
    lines += ["+ " + "\t".join(row) for row in extra[:SHOWN]]
    return "\n".join(lines)


def _unmatched(expected: list[Row], actual: list[Row], same: Callable[[Row, Row], bool]) -> tuple[list[Row], list[Row]]:
    missing, extra = [], sorted(actual)
    for row in sorted(expected):
        match = next((i for i, candidate in enumerate(extra) if same(row, candidate)), None)
        if match is None:
            missing.append(row)
        else:
            del extra[match]
    return missing, extra
