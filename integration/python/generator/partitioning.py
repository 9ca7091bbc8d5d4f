"""Ternary partitioning: the rows for which a predicate is true, false and NULL add up to all rows."""

import math
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from decimal import Decimal, localcontext
from typing import Any

from .comparison import Rows, Special, Value, normalized
from .relational import Query, Select
from .syntax import Expr, Role, condition


@dataclass(frozen=True)
class Partitioning:
    """A query without its predicate, and its three parts."""

    whole: Query
    parts: tuple[Query, ...]
    # Makes the result of `whole` from the rows of all parts.
    combine: Callable[[Rows], Rows]


def partition(query: Query) -> Partitioning | None:
    """Splits a query by its HAVING or WHERE, if its result follows from those of the parts."""
    select = query.body
    if not isinstance(select, Select) or query.is_cut or select.qualify:
        return None
    values = [item.value for item in select.items]
    if any(value.has(Role.WINDOW) for value in values):
        return None

    rows: Callable[[Rows], Rows] = _distinct if select.distinct else list
    if select.having:
        if not select.group_by and not any(map(_aggregates, values)):
            return None
        return _split(query, select.having, lambda predicate: replace(select, having=predicate), rows)
    if select.where is None or select.group_by:
        return None
    if any(map(_aggregates, values)):
        combiners = [value.combiner for value in values if value.combiner]
        if len(combiners) < len(values):
            return None

        def rows(parts: Rows) -> Rows:
            return [tuple(map(_combined, combiners, zip(*parts, strict=True)))]

    return _split(query, select.where, lambda predicate: replace(select, where=predicate), rows)


def _aggregates(value: Expr) -> bool:
    """Whether it has an aggregate outside of its subqueries."""
    inner = {id(node) for part in value.walk() if isinstance(part, Query) for node in part.walk()}
    return any(isinstance(n, Expr) and n.role == Role.AGGREGATE and id(n) not in inner for n in value.walk())


def _split(
    query: Query, predicate: Expr, filtered: Callable[[Expr | None], Select], combine: Callable[[Rows], Rows]
) -> Partitioning:
    others = (condition("(NOT {})", predicate), condition("({} IS NULL)", predicate), None)
    false, null, whole = (Query(filtered(other), ctes=query.ctes) for other in others)
    return Partitioning(whole, (query, false, null), combine)


def _distinct(rows: Rows) -> Rows:
    return list(dict.fromkeys(rows))


def _rank(value: Value) -> tuple[bool, Any]:
    """SQL's order: NaN is the greatest number, and true the greater Boolean."""
    return (value != Special.FALSE, 0) if isinstance(value, Special) else (False, value)


def _combined(combiner: str, parts: Sequence[Value]) -> Value:
    known = [value for value in parts if value is not None]
    if not known:
        return None
    if combiner != "sum":
        return {"min": min, "max": max}[combiner](known, key=_rank)
    terms: list[Any] = [value if isinstance(value, int | float | Decimal) else math.nan for value in known]
    with localcontext(prec=80):
        return normalized(sum(terms))
