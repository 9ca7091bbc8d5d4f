"""Lists and lambdas, which DuckDB has and PostgreSQL lacks. Every production ends in a plain value."""

from dataclasses import replace

from ..datatypes import BIGINT, INT, VARCHAR, Domain, Kind
from ..scope import Grammar, Scope
from ..syntax import Expr, Fragment, Series, cast, expr

GRAMMAR = Grammar()

_ELEMENTS = {Kind.INT: BIGINT, Kind.STRING: VARCHAR}
_LENGTH = INT.domain(10**6)


def _written(scope: Scope, kind: Kind) -> tuple[Fragment, Domain]:
    """A list without a lambda, and the domain of its elements."""
    if kind == Kind.STRING and scope.chance(0.5):
        return Fragment("string_split({}, 'b')", (scope.leaf(kind),)), Domain(kind)
    elements = tuple(cast(scope.leaf(kind), _ELEMENTS[kind]) for _ in range(scope.pick(1, 2, 3)))
    return Fragment("[{}]", (Series(elements),)), _ELEMENTS[kind].domain(max(e.domain.bound for e in elements))


def _with_lambda(scope: Scope, function: str, kind: Kind, result: Kind) -> tuple[Fragment, Domain, Domain]:
    """A call over a list of `kind`, and the domains of the lambda's parameter and body."""
    source, domain = _list(scope, kind)
    name = scope.context.alias("e")
    parameter = Expr(name, domain=domain)
    body = replace(scope.over((*scope.columns, *[parameter] * 8)), nesting=0, depth=1).compound(result)
    spelled = scope.pick(f"list_{function}", f"array_{function}", function)
    duckdb = f"list_{function}({{}}, lambda {name}: {{}})"
    return Fragment(f"{spelled}({{}}, {name} -> {{}})", (source, body), duckdb), domain, body.domain


def _list(scope: Scope, kind: Kind) -> tuple[Fragment, Domain]:
    if scope.chance(0.3):
        return _with_lambda(scope, "filter", kind, Kind.BOOL)[:2]
    source, domain = _written(scope, kind)
    if scope.chance(0.3):
        return Fragment(scope.pick("list_sort({})", "list_reverse({})", "list_slice({}, 2, 3)"), (source,)), domain
    return source, domain


@GRAMMAR.rule(0.5, Kind.INT, Kind.STRING, Kind.BOOL)
def transformed(scope: Scope, kind: Kind) -> Expr:
    call, _, domain = _with_lambda(scope, "transform", scope.pick(*_ELEMENTS), kind)
    return expr(domain, f"(({{}})[{scope.pick(1, 1, 2, -1)}])", call)


@GRAMMAR.rule(0.5, *_ELEMENTS)
def element(scope: Scope, kind: Kind) -> Expr:
    source, domain = _list(scope, kind)
    return expr(domain, scope.pick("list_min({})", "list_max({})", "(({})[1])", "(({})[2])"), source)


@GRAMMAR.rule(0.4, Kind.INT)
def length(scope: Scope, kind: Kind) -> Expr:
    source, _ = _list(scope, scope.pick(*_ELEMENTS))
    return expr(_LENGTH, scope.pick("len({})", "length({})", "len(list_distinct({}))"), source)


@GRAMMAR.rule(0.3, Kind.INT)
def total(scope: Scope, kind: Kind) -> Expr | None:
    source, domain = _written(scope, kind)
    bound = 3 * domain.bound
    return expr(BIGINT.domain(bound), "CAST(list_sum({}) AS BIGINT)", source) if bound <= BIGINT.capacity else None


@GRAMMAR.rule(0.3, Kind.BOOL)
def overlap(scope: Scope, kind: Kind) -> Expr:
    elements = scope.pick(*_ELEMENTS)
    return expr(Domain(kind), "array_has_any({}, {})", _written(scope, elements)[0], _written(scope, elements)[0])
