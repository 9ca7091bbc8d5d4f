"""The values of rows and of literals. Both come from the same small pools, so that comparisons and joins match."""

import math
from decimal import ROUND_HALF_UP, Decimal
from random import Random

from .datatypes import DOUBLE, INTEGERS, NUMBERS, TYPES, Domain, Kind, Type
from .syntax import Expr, Role

# No number of the pools has a greater magnitude.
BOUND = 100

_INTEGERS = ("0", "1", "1", "2", "2", "3", "4", "5", "7", "10", "12", "60", "-1", "-2", "-7")
# Several round or truncate to the same number, and some lie halfway.
_DECIMALS = ("0.0", "1.0", "1.2", "1.23", "1.234", "1.239", "1.25", "1.5", "1.995", "2.0", "2.5", "0.004", "10.75")
_NEGATIVE_DECIMALS = ("-0.5", "-1.25", "-1.999")
# Multiples of 0.25, whose sums are exact in any order.
_DOUBLES = ("0e0", "1e0", "1.25e0", "1.5e0", "2e0", "2.5e0", "3e0", "0.25e0", "7.75e0", "60e0", "-0.5e0", "-2e0")
_SPECIAL_DOUBLES = tuple(f"CAST('{text}' AS DOUBLE)" for text in ("NaN", "NaN", "inf", "-inf", "-0", "-0", "0"))
_SHORT_STRINGS = ("", "a", "a", "A", "ab", "abc", "b", "b", "ba", "a b", " a ", "a%", "a_c", "é", "1", "12", "07", "-2")
# Longer than the inline part of a string view, and than a truncated minimum or maximum.
_LONG_STRINGS = ("abcdefghijklmn", "abcdefghijklmz", "b" * 70 + "a", "b" * 70 + "c")
_DATES = (
    "2024-01-01",
    "2024-01-31",
    "2024-02-01",
    "2024-02-29",
    "2023-12-31",
    "2025-06-15",
    "1970-01-01",
    "1969-12-31",
)
_TIMESTAMPS = (
    "2024-01-01 00:00:00",
    "2024-01-01 00:00:00.5",
    "2024-01-31 00:00:00",
    "2024-01-31 12:30:45.123",
    "2024-02-29 23:59:59.999",
    "2023-12-31 23:59:59",
    "2025-06-15 06:00:00",
    "1970-01-01 00:00:00",
    "1969-12-31 18:00:00",
)

_POOLS: dict[Kind, tuple[str, ...]] = {
    Kind.INT: _INTEGERS,
    Kind.DECIMAL: _DECIMALS + _NEGATIVE_DECIMALS,
    Kind.DOUBLE: _DOUBLES,
    Kind.STRING: tuple(f"'{text}'" for text in _SHORT_STRINGS + _LONG_STRINGS),
    Kind.BOOL: ("TRUE", "FALSE"),
    Kind.DATE: tuple(f"DATE '{text}'" for text in _DATES),
    Kind.TIMESTAMP: tuple(f"TIMESTAMP '{text}'" for text in _TIMESTAMPS),
}


def pool(kind: Kind, special_doubles: bool) -> tuple[str, ...]:
    """The literals of a kind, with NaN, the infinities and -0 on request."""
    return _POOLS[kind] + (_SPECIAL_DOUBLES if special_doubles and kind == Kind.DOUBLE else ())


def extremes(integer: Type) -> tuple[str, ...]:
    """Literals at both ends of an integer type."""
    return str(integer.capacity), str(integer.capacity - 1), str(-integer.capacity - 1)


def literal(kind: Kind, text: str) -> Expr:
    """A literal as an expression."""
    if kind == Kind.INT:
        # DuckDB gives an integer literal the type of the other operand if it fits.
        bound = abs(int(text))
        domain = next((type_ for type_ in INTEGERS if bound <= type_.capacity), INTEGERS[-1]).domain(bound)
    elif kind == Kind.DECIMAL:
        domain = Domain(kind, math.ceil(abs(Decimal(text))), len(text.partition(".")[2]))
    elif kind == Kind.DOUBLE:
        domain = DOUBLE.domain(BOUND)
    else:
        domain = Domain(kind)
    return Expr(f"({text})" if text.startswith("-") else text, domain=domain, role=Role.LITERAL)


def random_literal(rng: Random, kind: Kind, special_doubles: bool) -> Expr:
    """A literal from the pool of its kind."""
    return literal(kind, rng.choice(pool(kind, special_doubles)))


def converted(sample: Expr, to: Domain) -> Expr | None:
    """The literal that a cast makes of another one, or None if that is not known."""
    text = sample.template.strip("()")
    if to.kind in (Kind.INT, Kind.DECIMAL) and sample.kind in NUMBERS and not text.startswith("CAST"):
        if to.kind == Kind.INT:
            return literal(Kind.INT, str(int(Decimal(text))))
        scale = min(to.scale, 4)
        rounded = Decimal(text).quantize(Decimal(10) ** -scale, ROUND_HALF_UP)
        return literal(Kind.DECIMAL, f"{rounded:z.{max(scale, 1)}f}")
    if (sample.kind, to.kind) == (Kind.TIMESTAMP, Kind.DATE):
        return literal(Kind.DATE, f"DATE '{text.split()[1][1:]}'")
    return sample if sample.kind == to.kind else None


def null(kind: Kind, typed: bool = True) -> Expr:
    """NULL in the place of a value of this kind."""
    type_ = TYPES[kind][0]
    if typed:
        return Expr(f"CAST(NULL AS {type_.name})", domain=type_.domain(), role=Role.LITERAL)
    return Expr("NULL", domain=Domain(kind), role=Role.LITERAL)
