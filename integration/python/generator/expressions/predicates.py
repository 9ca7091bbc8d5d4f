"""Comparisons and three-valued logic."""

from collections.abc import Callable
from dataclasses import replace

from .. import values
from ..datatypes import DATE, INTEGERS, VARCHAR, Kind
from ..scope import Grammar, Scope
from ..syntax import Expr, Role, Series, cast, condition
from . import numeric, temporal

GRAMMAR = Grammar()

COMPARISONS = ("=", "=", "<>", "<", "<=", ">", ">=")
_NULL_SAFE = ("IS DISTINCT FROM", "IS NOT DISTINCT FROM")
_CONSTANTS = ("TRUE", "FALSE", "FALSE", "(1 = 1)", "(1 = 0)", "CAST(NULL AS BOOLEAN)", "(NULL = 1)")

_NUMERIC_CASTS = (numeric.to_integer, numeric.to_decimal, numeric.to_decimal, numeric.to_double)
_CASTS: dict[Kind, tuple[Callable[[Scope, Expr], Expr | None], ...]] = {
    Kind.INT: (*_NUMERIC_CASTS, lambda scope, value: cast(value, VARCHAR)),
    Kind.DECIMAL: _NUMERIC_CASTS,
    Kind.DOUBLE: _NUMERIC_CASTS,
    Kind.DATE: (temporal.to_timestamp,),
    Kind.TIMESTAMP: (temporal.to_timestamp, temporal.to_seconds, lambda scope, value: cast(value, DATE)),
}


def conjunction(*conditions: Expr) -> Expr:
    """All of the conditions."""
    return conditions[0] if len(conditions) == 1 else condition("({})", Series(conditions, " AND "))


def constant(scope: Scope) -> Expr:
    """A condition that the optimizer folds."""
    return values.literal(Kind.BOOL, scope.pick(*_CONSTANTS))


def _subject(scope: Scope) -> Expr:
    """What a predicate tests. It may be computed even where the predicate is the last level, but from leaves only."""
    inner = scope if scope.depth != 0 else replace(scope.flat(0), depth=1 if scope.chance(0.5) else 0)
    kind = scope.any_kind()
    return scope.leaf(kind) if kind == Kind.BOOL and scope.depth <= 0 else inner.expr(kind)


def _constant_for(scope: Scope, subject: Expr) -> Expr:
    if scope.chance(0.03):
        return values.null(subject.kind, typed=False)
    if subject.kind == Kind.INT and scope.chance(0.08):
        return values.literal(Kind.INT, scope.pick(*values.extremes(scope.pick(*INTEGERS))))
    # A value that the subject has in some row is where `<` and `<=` differ, and where a lossy cast shows.
    stored = [n for n in subject.walk() if isinstance(n, Expr) and n.role == Role.COLUMN and n.domain.samples]
    if stored and scope.chance(0.65):
        sample = values.literal(stored[0].kind, scope.pick(*stored[0].domain.samples))
        if near := values.converted(sample, subject.domain):
            return near
    return scope.literal(scope.comparable(subject.kind))


def _membership(scope: Scope, subject: Expr) -> Expr:
    # Short lists become comparisons, and long ones a hash set.
    members = [_constant_for(scope, subject) for _ in range(scope.pick(1, 2, 2, 3, 4, 6))]
    if scope.chance(0.15):
        members.append(values.null(subject.kind, typed=False))
    if scope.chance(0.1):
        members.append(scope.leaf(subject.kind))
    return condition(f"({{}} {scope.pick('IN', 'NOT IN')} ({{}}))", subject, Series(tuple(members)))


def _against_constant(scope: Scope, subject: Expr) -> Expr:
    operator = scope.pick(*COMPARISONS) if scope.chance(0.9) else scope.pick(*_NULL_SAFE)
    other = _constant_for(scope, subject)
    return condition(f"({{}} {operator} {{}})", *((other, subject) if scope.chance(0.15) else (subject, other)))


@GRAMMAR.rule(12, Kind.BOOL)
def comparison_with_constant(scope: Scope, kind: Kind) -> Expr:
    return _against_constant(scope, _subject(scope))


@GRAMMAR.rule(5, Kind.BOOL)
def cast_against_constant(scope: Scope, kind: Kind) -> Expr | None:
    """The optimizer moves such a cast to the constant, for the sake of pruning."""
    sources = [leaf for leaf in scope.columns if leaf.kind in _CASTS]
    if not sources:
        return None
    source = scope.weighted({leaf: 1 if leaf.kind == Kind.INT else 4 for leaf in sources})
    production = scope.pick(*_CASTS[source.kind])
    if (subject := production(scope, source)) is None:
        return None
    return scope.pick(_against_constant, _against_constant, _membership)(scope, subject)


@GRAMMAR.rule(4, Kind.BOOL)
def comparison(scope: Scope, kind: Kind) -> Expr:
    left = _subject(scope)
    operator = scope.pick(*COMPARISONS, *_NULL_SAFE)
    return condition(f"({{}} {operator} {{}})", left, scope.expr(scope.comparable(left.kind)))


@GRAMMAR.rule(3.5, Kind.BOOL)
def in_list(scope: Scope, kind: Kind) -> Expr:
    return _membership(scope, _subject(scope))


@GRAMMAR.rule(2, Kind.BOOL)
def same_subject_twice(scope: Scope, kind: Kind) -> Expr:
    """The optimizer merges ranges and lists of one expression."""
    subject = _subject(scope)
    tests = tuple(scope.pick(_membership, _against_constant)(scope, subject) for _ in range(2))
    return condition("({})", Series(tests, scope.pick(" AND ", " OR ")))


@GRAMMAR.rule(1.5, Kind.BOOL)
def between(scope: Scope, kind: Kind) -> Expr:
    subject = _subject(scope)
    template = f"({{}} {scope.pick('BETWEEN', 'BETWEEN', 'NOT BETWEEN')} {{}} AND {{}})"
    return condition(template, subject, _constant_for(scope, subject), scope.operand(subject.kind))


@GRAMMAR.rule(3, Kind.BOOL)
def null_test(scope: Scope, kind: Kind) -> Expr:
    return condition(f"({{}} {scope.pick('IS NULL', 'IS NOT NULL', 'IS NOT NULL')})", _subject(scope))


@GRAMMAR.rule(8, Kind.BOOL)
def connective(scope: Scope, kind: Kind) -> Expr | None:
    if scope.depth <= 0:
        return None
    operands = tuple(scope.predicate() for _ in range(scope.pick(2, 2, 2, 3)))
    return condition("({})", Series(operands, scope.pick(" AND ", " OR ", " OR ")))


@GRAMMAR.rule(0.7, Kind.BOOL)
def common_factor(scope: Scope, kind: Kind) -> Expr | None:
    """The optimizer factors out what the branches of an OR share."""
    if scope.depth <= 0:
        return None
    shared = scope.flat().predicate()
    branches = (conjunction(shared, scope.flat().predicate()) for _ in range(2))
    return condition("({} OR {})", *branches)


@GRAMMAR.rule(3, Kind.BOOL)
def truth_test(scope: Scope, kind: Kind) -> Expr | None:
    if scope.depth < 0:
        return None
    tests = ("IS TRUE", "IS FALSE", "IS NOT TRUE", "IS NOT FALSE", "IS UNKNOWN", "IS NOT UNKNOWN")
    return condition("(NOT {})" if scope.chance(0.6) else f"({{}} {scope.pick(*tests)})", scope.predicate())


@GRAMMAR.rule(1, Kind.BOOL)
def constant_or_column(scope: Scope, kind: Kind) -> Expr:
    return constant(scope) if scope.chance(0.6) else scope.leaf(kind)
