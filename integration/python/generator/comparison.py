"""Exact comparison of results. Numbers are compared by value whatever their type, with no tolerance."""

import datetime
import math
from collections import Counter
from collections.abc import Sequence
from decimal import Decimal
from enum import Enum
from itertools import zip_longest


class Special(Enum):
    """Values that Python would compare wrongly: NaN differs from itself, and True equals 1."""

    NAN = "NaN"
    FALSE = "false"
    TRUE = "true"


Value = None | Special | int | float | Decimal | str | datetime.date | tuple["Value", ...]
Row = tuple[Value, ...]
Rows = list[Row]

_SHOWN = 8


def normalized(value: Value | list[Value]) -> Value:
    """A value that is equal to another exactly if SQL does not tell them apart."""
    if isinstance(value, list):
        return tuple(map(normalized, value))
    if isinstance(value, bool):
        return Special.TRUE if value else Special.FALSE
    if isinstance(value, float) and math.isnan(value):
        return Special.NAN
    return value


def _cell(value: Value) -> str:
    if isinstance(value, Special):
        return value.value
    return "NULL" if value is None else f"'{value}'" if isinstance(value, str) else str(value)


def _shown(rows: Rows) -> str:
    text = " ".join(f"({', '.join(map(_cell, row))})" for row in rows[:_SHOWN])
    return f"{text} and {len(rows) - _SHOWN} more" if len(rows) > _SHOWN else text or "none"


def mismatch(expected: Rows, actual: Rows, sorted_columns: Sequence[int] = ()) -> str | None:
    """How two results differ as multisets, or in the sequence of `sorted_columns`; None if they do not."""
    wanted, found = Counter(expected), Counter(actual)
    if wanted != found:
        missing, extra = list((wanted - found).elements()), list((found - wanted).elements())
        return f"{len(actual)} rows, expected {len(expected)}; missing: {_shown(missing)}; extra: {_shown(extra)}"
    for place, (left, right) in enumerate(zip_longest(expected, actual)):
        if any(left[i] != right[i] for i in sorted_columns):
            return f"wrong order from row {place + 1} on: {_shown(actual[place:])}; expected {_shown(expected[place:])}"
    return None
