"""Subqueries in expressions, correlated or not."""

from dataclasses import replace

from .. import queries
from ..datatypes import Kind
from ..relational import Query, Select
from ..scope import Grammar, Scope
from ..syntax import Expr, Role, condition, expr
from .predicates import COMPARISONS

GRAMMAR = Grammar()


def _inner(scope: Scope) -> Scope:
    return scope.nested(correlated=scope.chance(0.6))


@GRAMMAR.rule(3.5, Kind.BOOL)
def exists(scope: Scope, kind: Kind) -> Expr | None:
    if not scope.may_nest:
        return None
    query = queries.query(scope.nested(correlated=scope.chance(0.85)), (Kind.INT,))
    body = query.body
    if isinstance(body, Select) and query.is_plain and scope.chance(0.6):
        computed = body.items[0].value.has(Role.AGGREGATE) or body.group_by or body.having
        query = query if computed or body.source is None else Query(replace(body, items=()))
    return condition(f"({scope.pick('EXISTS', 'NOT EXISTS')} ({{}}))", query)


@GRAMMAR.rule(4, Kind.BOOL)
def in_subquery(scope: Scope, kind: Kind) -> Expr | None:
    if not scope.may_nest:
        return None
    subject = scope.flat().expr(scope.any_kind()) if scope.chance(0.9) else scope.literal(Kind.INT)
    query = queries.query(scope.nested(correlated=scope.chance(0.35)), (subject.kind,))
    return condition(f"({{}} {scope.pick('IN', 'NOT IN')} ({{}}))", subject, query)


@GRAMMAR.rule(0.8, Kind.BOOL)
def quantified_comparison(scope: Scope, kind: Kind) -> Expr | None:
    if not scope.may_nest:
        return None
    subject = scope.leaf(scope.any_kind())
    query = queries.query(scope.nested(correlated=scope.chance(0.25)), (subject.kind,))
    return condition(f"({{}} {scope.pick(*COMPARISONS)} {scope.pick('ANY', 'ALL')} ({{}}))", subject, query)


@GRAMMAR.rule(1.5, *(kind for kind in Kind if kind != Kind.BOOL))
def scalar(scope: Scope, kind: Kind) -> Expr | None:
    """An aggregate, or the first row in a definite order."""
    if not scope.may_nest:
        return None
    inner = _inner(scope)
    if scope.chance(0.75):
        query = Query(queries.totals(inner, (kind,)))
    else:
        query = Query(queries.plain(inner, (kind,)), (scope.sort_key(0),), limit=1)
    return expr(query.outputs[0][1], "({})", query)


@GRAMMAR.rule(2, Kind.BOOL)
def comparison_with_scalar(scope: Scope, kind: Kind) -> Expr | None:
    subject = scope.leaf(scope.any_kind())
    value = scalar(scope, subject.kind)
    return value and condition(f"({{}} {scope.pick(*COMPARISONS)} {{}})", subject, value)
