"""CASE and the functions that choose among their arguments."""

from .. import values
from ..datatypes import NUMBERS, Kind, union
from ..scope import Grammar, Scope
from ..syntax import Expr, Fragment, Series, expr, optional

GRAMMAR = Grammar()


def _choices(scope: Scope, kind: Kind, count: int) -> list[Expr]:
    """Expressions whose common type is of this kind."""
    narrower = (min(kind, scope.comparable(kind)) if kind in NUMBERS else kind for _ in range(count - 1))
    choices = [scope.expr(kind), *map(scope.operand, narrower)]
    if kind != Kind.DOUBLE:
        return choices
    # A REAL that meets a decimal is a DOUBLE in Ancho, and stays REAL in DuckDB.
    return [expr(v.domain, "{}", v, duckdb="CAST({} AS DOUBLE)") if v.kind == Kind.DECIMAL else v for v in choices]


@GRAMMAR.rule(2, *(kind for kind in Kind if kind != Kind.BOOL))
@GRAMMAR.rule(1, Kind.BOOL)
def case(scope: Scope, kind: Kind) -> Expr:
    *results, default = _choices(scope, kind, scope.pick(2, 2, 3))
    domain = union(value.domain for value in (*results, default))
    if len(results) > 1 and scope.chance(0.2):
        results[1] = values.null(kind, typed=False)
    otherwise = optional(Fragment(" ELSE {}", (default,))) if scope.chance(0.7) else optional()
    if scope.chance(0.3):
        subject = scope.expr(scope.any_kind())
        arms = Series(tuple(Fragment("WHEN {} THEN {}", (scope.literal(subject.kind), v)) for v in results), " ")
        return expr(domain, "CASE {} {}{} END", subject, arms, otherwise)
    arms = Series(tuple(Fragment("WHEN {} THEN {}", (scope.predicate(), value)) for value in results), " ")
    return expr(domain, "CASE {}{} END", arms, otherwise)


@GRAMMAR.rule(2, *(kind for kind in Kind if kind != Kind.BOOL))
@GRAMMAR.rule(0.7, Kind.BOOL)
def choice(scope: Scope, kind: Kind) -> Expr:
    arguments = _choices(scope, kind, scope.pick(2, 2, 3))
    name = scope.pick("coalesce", "coalesce", "coalesce", "greatest", "least")
    return expr(union(value.domain for value in arguments), f"{name}({{}})", Series(tuple(arguments), minimum=2))


@GRAMMAR.rule(0.7)
def nullif(scope: Scope, kind: Kind) -> Expr:
    value = scope.expr(kind)
    return expr(value.domain, "nullif({}, {})", value, scope.operand(kind))
