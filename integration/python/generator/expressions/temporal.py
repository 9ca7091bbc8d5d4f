"""Dates and timestamps."""

from ..datatypes import DATE, INT, TYPES, Domain, Kind
from ..scope import Grammar, Scope
from ..syntax import Expr, cast, expr
from .numeric import remainder

GRAMMAR = Grammar()

_DATE_PARTS = ("year", "year", "quarter", "month", "day", "dow", "doy", "week")
_DATE_INTERVALS = ("1 day", "30 days", "1 month", "1 year")


@GRAMMAR.rule(4, Kind.DATE, Kind.TIMESTAMP)
def plus_interval(scope: Scope, kind: Kind) -> Expr:
    """A date plus an interval is a date in Ancho, and a timestamp in DuckDB."""
    length = scope.pick(*_DATE_INTERVALS, *(("12 hours", "1 second") if kind == Kind.TIMESTAMP else ()))
    template = f"({{}} {scope.pick('+', '-')} INTERVAL '{length}')"
    duckdb = f"CAST({template} AS DATE)" if kind == Kind.DATE else None
    return expr(Domain(kind), template, scope.expr(kind), duckdb=duckdb)


@GRAMMAR.rule(1, Kind.DATE)
def plus_days(scope: Scope, kind: Kind) -> Expr:
    days = cast(remainder(scope.operand(Kind.INT), 40), INT)
    return expr(Domain(kind), f"({{}} {scope.pick('+', '-')} {{}})", scope.expr(kind), days)


@GRAMMAR.rule(0.7, Kind.TIMESTAMP)
def plus_multiple(scope: Scope, kind: Kind) -> Expr:
    days = remainder(scope.operand(Kind.INT), 40)
    return expr(Domain(kind), "({} + {} * INTERVAL '1 day')", scope.expr(kind), days)


@GRAMMAR.rule(4, Kind.DATE)
def cast_to_date(scope: Scope, kind: Kind) -> Expr:
    return cast(scope.expr(Kind.TIMESTAMP), DATE)


def to_timestamp(scope: Scope, value: Expr) -> Expr:
    """A cast to a unit that holds every generated value."""
    return cast(value, scope.pick(*TYPES[Kind.TIMESTAMP]))


def to_seconds(scope: Scope, value: Expr) -> Expr:
    """Ancho truncates the fraction of a second, and DuckDB rounds it."""
    template = "CAST(CAST({} AS TIMESTAMP(0)) AS TIMESTAMP)" if scope.chance(0.3) else "CAST({} AS TIMESTAMP(0))"
    return expr(value.domain, template, value, duckdb="date_trunc('second', {})")


@GRAMMAR.rule(4, Kind.TIMESTAMP)
def cast_to_timestamp(scope: Scope, kind: Kind) -> Expr:
    if scope.chance(0.3):
        return to_seconds(scope, scope.leaf(kind))
    return to_timestamp(scope, scope.expr(scope.pick(Kind.DATE, kind)))


@GRAMMAR.rule(3, Kind.TIMESTAMP)
def truncation(scope: Scope, kind: Kind) -> Expr:
    unit = scope.pick("year", "quarter", "month", "week", "day", "hour", "minute")
    return expr(Domain(kind), f"date_trunc('{unit}', {{}})", scope.expr(kind))


def _temporal(scope: Scope) -> Kind | None:
    kinds = [leaf.kind for leaf in scope.columns if leaf.kind in (Kind.DATE, Kind.TIMESTAMP)]
    return scope.pick(*kinds) if kinds else None


@GRAMMAR.rule(2, Kind.INT)
def extraction(scope: Scope, kind: Kind) -> Expr | None:
    if (source := _temporal(scope)) is None:
        return None
    part = scope.pick(*_DATE_PARTS, *(("hour", "minute") if source == Kind.TIMESTAMP else ()))
    return expr(INT.domain(3000), f"extract({part} FROM {{}})", scope.expr(source))


@GRAMMAR.rule(0.5, Kind.INT)
def days_between(scope: Scope, kind: Kind) -> Expr | None:
    if _temporal(scope) is None:
        return None
    return expr(INT.domain(10**5), "({} - {})", scope.expr(Kind.DATE), scope.operand(Kind.DATE))


@GRAMMAR.rule(0.7, Kind.BOOL)
def year_comparison(scope: Scope, kind: Kind) -> Expr | None:
    """The optimizer turns this into a range of the argument."""
    if (source := _temporal(scope)) is None:
        return None
    test = scope.pick("= 2024", "<> 2024", "< 2024", "<= 1969", ">= 2024", "> 2023", "< 3000", "IN (1970, 2025)")
    return expr(Domain(kind), f"(extract(year FROM {{}}) {test})", scope.expr(source))
